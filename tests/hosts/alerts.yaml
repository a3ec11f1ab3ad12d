# Tests of packaging/monitoring/alerts.yaml, for promtool. Each is a story.
rule_files: [../../packaging/monitoring/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a member dies, stays dead for a day, and comes back
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x1600" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x1600" }
      - { series: 'swim_info{job="swim",instance="c",name="db-3",cluster="shop"}', values: "1x9 _x1440 1x150" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "3x9 2x1440 3x150" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "3x9 2x1440 3x150" }
      - { series: 'swim_members{job="swim",instance="c",state="alive"}', values: "3x9 _x1440 3x150" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="failed",member="db-3"}', values: "_x9 1x1440" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="failed",member="db-3"}', values: "_x9 1x1440" }
    alert_rule_test:
      - { eval_time: 9m, alertname: SwimMemberFailed, exp_alerts: [] }
      - &dead
        eval_time: 12m
        alertname: SwimMemberFailed
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations:
              summary: db-3 of shop has failed
              description: If it is gone for good, `swim force-leave db-3` ends this alert
      - { <<: *dead, eval_time: 23h }
      - { eval_time: 1500m, alertname: SwimMemberFailed, exp_alerts: [] }
      - { eval_time: 23h, alertname: SwimSplit, exp_alerts: [] }
  - name: four nodes split into two even halves
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x20" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x20" }
      - { series: 'swim_info{job="swim",instance="c",name="db-3",cluster="shop"}', values: "1x20" }
      - { series: 'swim_info{job="swim",instance="d",name="db-4",cluster="shop"}', values: "1x20" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "4x5 2x15" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "4x5 2x15" }
      - { series: 'swim_members{job="swim",instance="c",state="alive"}', values: "4x5 2x15" }
      - { series: 'swim_members{job="swim",instance="d",state="alive"}', values: "4x5 2x15" }
    alert_rule_test:
      - { eval_time: 5m, alertname: SwimSplit, exp_alerts: [] }
      - eval_time: 10m
        alertname: SwimSplit
        exp_alerts:
          - exp_labels: { cluster: shop, severity: critical }
            exp_annotations:
              summary: "shop is split: a node knows 2 members, and there are more"
              description: The parts unite by themselves once the network between them works
  - name: the network to a zone fails for some minutes
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x20" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x20" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "4x5 2x10 4x5" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "4x5 1x10 4x5" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="zone",member="eu-1"}', values: "_x5 1x10 stale" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="zone",member="eu-1"}', values: "_x5 1x10 stale" }
    alert_rule_test:
      - eval_time: 10m
        alertname: SwimZoneUnreachable
        exp_alerts:
          - exp_labels: { cluster: shop, member: eu-1, severity: critical }
            exp_annotations: { summary: The zone eu-1 and the other zones of shop do not reach each other }
      - { eval_time: 10m, alertname: SwimSplit, exp_alerts: [] }
      - { eval_time: 19m, alertname: SwimZoneUnreachable, exp_alerts: [] }
  - name: one of three nodes is cut off from the others
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x10" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x10" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "3x10" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "2x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimSplit
        exp_alerts:
          - exp_labels: { cluster: shop, severity: critical }
            exp_annotations:
              summary: "shop is split: a node knows 2 members, and there are more"
              description: The parts unite by themselves once the network between them works
  - name: one of three nodes is cut off and says so
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x10" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x10" }
      - { series: 'swim_info{job="swim",instance="c",name="db-3",cluster="shop"}', values: "1x10" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "2x10" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "2x10" }
      - { series: 'swim_members{job="swim",instance="c",state="alive"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="failed",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="failed",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="c",cluster="shop",kind="cut-off",member="db-3"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimCutOff
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations:
              summary: db-3 reaches at most half of shop
              description: "It is isolated, or the other hosts are down: `swim check` on it names them"
      - { eval_time: 9m, alertname: SwimPartition, exp_alerts: [] }
      - { eval_time: 9m, alertname: SwimMemberFailed, exp_alerts: [] }
      - { eval_time: 9m, alertname: SwimSplit, exp_alerts: [] }
  - name: both halves of a split say so
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="cut-off",member="db-1"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="cut-off",member="db-2"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="c",cluster="shop",kind="cut-off",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="d",cluster="shop",kind="cut-off",member="db-4"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimPartition
        exp_alerts:
          - exp_labels: { cluster: shop, severity: critical }
            exp_annotations:
              summary: 4 nodes reach at most half of shop
              description: "The network is split, or the other hosts are down: `swim check` names them"
      - { eval_time: 9m, alertname: SwimCutOff, exp_alerts: [] }
  - name: two of four hosts lose their power
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x20" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x20" }
      # Later db-4 is back, but behind a partition.
      - { series: 'swim_info{job="swim",instance="d",name="db-4",cluster="shop"}', values: "_x10 1x10" }
      - { series: 'swim_trouble{job="swim",instance="d",cluster="shop",kind="cut-off",member="db-4"}', values: "_x10 1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="cut-off",member="db-1"}', values: "1x20" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="cut-off",member="db-2"}', values: "1x20" }
      - { series: 'swim_member_missing{job="swim",instance="a",cluster="shop",member="db-3"}', values: "1x20" }
      - { series: 'swim_member_missing{job="swim",instance="a",cluster="shop",member="db-4"}', values: "1x20" }
      - { series: 'swim_member_missing{job="swim",instance="d",cluster="shop",member="db-1"}', values: "_x10 1x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: SwimMemberFailed
        exp_alerts:
          - &third
            exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations:
              summary: db-3 of shop has failed
              description: If it is gone for good, `swim force-leave db-3` ends this alert
          - exp_labels: { cluster: shop, member: db-4, severity: warning }
            exp_annotations:
              summary: db-4 of shop has failed
              description: If it is gone for good, `swim force-leave db-4` ends this alert
      - { eval_time: 15m, alertname: SwimMemberFailed, exp_alerts: [*third] }
  - name: a member crashes in a loop, and is down most of the time
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="crash-loop",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="failed",member="db-3"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: SwimCrashLoop
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations:
              summary: db-3 of shop crashes repeatedly
              description: "It restarts without leaving the cluster: its log has the cause"
      - { eval_time: 5m, alertname: SwimMemberFailed, exp_alerts: [] }
  - name: one member loses packets, and later most of them do
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="lossy",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="lossy-network",member="(network)"}', values: "_x5 1x5" }
    alert_rule_test:
      - eval_time: 3m
        alertname: SwimLossyMember
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations: { summary: db-3 of shop loses packets, description: Its swim_packet_loss_ratio shows how many }
      - { eval_time: 9m, alertname: SwimLossyMember, exp_alerts: [] }
      - eval_time: 9m
        alertname: SwimLossyNetwork
        exp_alerts:
          - exp_labels: { cluster: shop, severity: critical }
            exp_annotations: { summary: Most members of shop lose packets }
  - name: a member flaps
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="flapping",member="db-3"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 5m
        alertname: SwimFlapping
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-3, severity: warning }
            exp_annotations: { summary: "db-3 of shop is repeatedly declared dead, and rejoins" }
  - name: two healthy clusters in one job, of which one suspects a member
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x10" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x10" }
      - { series: 'swim_info{job="swim",instance="c",name="db-1",cluster="lab"}', values: "1x10" }
      - { series: 'swim_members{job="swim",instance="a",state="alive"}', values: "2x10" }
      - { series: 'swim_members{job="swim",instance="a",state="suspect"}', values: "0x10" }
      - { series: 'swim_members{job="swim",instance="b",state="alive"}', values: "1x10" }
      - { series: 'swim_members{job="swim",instance="b",state="suspect"}', values: "1x10" }
      - { series: 'swim_members{job="swim",instance="c",state="alive"}', values: "1x10" }
    alert_rule_test:
      - { eval_time: 9m, alertname: SwimSplit, exp_alerts: [] }
      - { eval_time: 9m, alertname: SwimAlone, exp_alerts: [] }
  - name: a node finds no other, until its firewall is opened
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="alone",member="db-1"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimAlone
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-1, severity: critical }
            exp_annotations: { summary: "db-1 does not find its cluster, shop" }
      - { eval_time: 20m, alertname: SwimAlone, exp_alerts: [] }
  - name: a node advertises an address that the others cannot reach
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="unreachable",member="db-1"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="failed",member="db-1"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimUnreachable
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-1, severity: warning }
            exp_annotations: { summary: Others of shop cannot reach db-1 at the address that it advertises }
      - { eval_time: 9m, alertname: SwimMemberFailed, exp_alerts: [] }
  - name: UDP is closed on one host, two hosts do not reach each other, and the clock of one is off
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="blocked",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="blocked",member="db-3"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="apart",member="db-1",what="db-2"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="b",cluster="shop",kind="apart",member="db-1",what="db-2"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="clock",member="db-4"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimBlocked
        exp_alerts:
          - exp_labels: { cluster: shop, kind: blocked, member: db-3, severity: warning }
            exp_annotations: { summary: Packets between db-3 and others of shop are lost }
          - exp_labels: { cluster: shop, kind: apart, member: db-1, what: db-2, severity: warning }
            exp_annotations: { summary: Packets between db-1 and db-2 of shop are lost }
      - eval_time: 9m
        alertname: SwimMisconfigured
        exp_alerts:
          - exp_labels: { cluster: shop, kind: clock, member: db-4, severity: warning }
            exp_annotations: { summary: "db-4 of shop has a trouble: clock " }
  - name: a member missed a change of the key, and another one has a name that is taken
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="wrong-key",member="db-2"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="conflict",member="db-1"}', values: "1x10" }
    alert_rule_test:
      - eval_time: 1m
        alertname: SwimOtherKey
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-2, severity: warning }
            exp_annotations:
              summary: db-2 and others of shop use different keys
              description: "If it belongs to this cluster, it missed a change of the key: copy the key to its host, and restart it"
      - eval_time: 1m
        alertname: SwimNameConflict
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-1, severity: critical }
            exp_annotations: { summary: Two nodes of shop have the name db-1 }
  - name: a service on a host fails, and is mended
    interval: 1m
    input_series:
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="service",member="web-1",what="web"}', values: "1x10" }
      - { series: 'swim_trouble{job="swim",instance="a",cluster="shop",kind="service",member="web-1",what="cache"}', values: "_x3 1x7" }
    alert_rule_test:
      - eval_time: 9m
        alertname: SwimServiceFails
        exp_alerts:
          - exp_labels: { cluster: shop, member: web-1, what: web, severity: warning }
            exp_annotations: { summary: The service web on web-1 of shop fails }
          - exp_labels: { cluster: shop, member: web-1, what: cache, severity: warning }
            exp_annotations: { summary: The service cache on web-1 of shop fails }
      - { eval_time: 20m, alertname: SwimServiceFails, exp_alerts: [] }
  - name: a node gets hardly any processor time
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x30" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x30" }
      - { series: 'swim_late_seconds_total{job="swim",instance="a"}', values: "0+24x15 360x15" }
      - { series: 'swim_late_seconds_total{job="swim",instance="b"}', values: "0+0.5x30" }
    alert_rule_test:
      - eval_time: 12m
        alertname: SwimSlow
        exp_alerts:
          - exp_labels: { job: swim, instance: a, cluster: shop, name: db-1, severity: warning }
            exp_annotations: { summary: db-1 of shop is starved of CPU }
      - { eval_time: 25m, alertname: SwimSlow, exp_alerts: [] }
  - name: a command for events fails once
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x40" }
      - { series: 'swim_handler_runs_total{job="swim",instance="a",outcome="succeeded"}', values: "0+1x40" }
      - { series: 'swim_handler_runs_total{job="swim",instance="a",outcome="failed"}', values: "0x9 1x30" }
    alert_rule_test:
      - eval_time: 15m
        alertname: SwimHandlerFailed
        exp_alerts:
          - exp_labels: { job: swim, instance: a, cluster: shop, name: db-1, severity: warning }
            exp_annotations:
              summary: A handler failed on db-1 of shop
              description: "It ended with an error, or took longer than on_timeout: the log says which"
      - { eval_time: 35m, alertname: SwimHandlerFailed, exp_alerts: [] }
  - name: a paused node misses events
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x40" }
      - { series: 'swim_events_lost_total{job="swim",instance="a",place="delivery"}', values: "0x9 2450x30" }
      - { series: 'swim_events_lost_total{job="swim",instance="a",place="handler"}', values: "0x40" }
    alert_rule_test:
      - eval_time: 15m
        alertname: SwimEventsLost
        exp_alerts:
          - exp_labels: { job: swim, instance: a, cluster: shop, name: db-1, place: delivery, severity: warning }
            exp_annotations:
              summary: "db-1 of shop has lost events: delivery"
              description: "Handlers and clients have not seen them: the log says how many, and why"
      - { eval_time: 35m, alertname: SwimEventsLost, exp_alerts: [] }
  - name: a lock voter leaves, and later a second one
    interval: 1m
    input_series:
      - { series: 'swim_trouble{instance="a",cluster="shop",kind="voter-missing",member="db-2",what=""}', values: "1x20" }
      - { series: 'swim_trouble{instance="a",cluster="shop",kind="lock-voters",member="db-1",what=""}', values: "_x10 1x10" }
    alert_rule_test:
      - { eval_time: 3m, alertname: SwimVoterMissing, exp_alerts: [] }
      - eval_time: 7m
        alertname: SwimVoterMissing
        exp_alerts:
          - exp_labels: { cluster: shop, member: db-2, severity: warning }
            exp_annotations: { summary: The lock voter db-2 of shop is missing }
      - { eval_time: 7m, alertname: SwimNoLocks, exp_alerts: [] }
      - eval_time: 15m
        alertname: SwimNoLocks
        exp_alerts:
          - exp_labels: { cluster: shop, severity: critical }
            exp_annotations: { summary: "Nodes of shop reach no majority of the lock voters, and get no lock" }
  - name: the nodes of two clusters die one after the other
    interval: 1m
    input_series:
      - { series: 'swim_info{job="swim",instance="a",name="db-1",cluster="shop"}', values: "1x5 stale" }
      - { series: 'swim_info{job="swim",instance="b",name="db-2",cluster="shop"}', values: "1x10 stale 1x8 stale" }
      - { series: 'swim_info{job="swim",instance="c",name="db-1",cluster="mail"}', values: "1x30 stale" }
    alert_rule_test:
      # The last node restarts.
      - { eval_time: 11m, alertname: SwimClusterDown, exp_alerts: [] }
      - { eval_time: 19m, alertname: SwimClusterDown, exp_alerts: [] }
      - eval_time: 25m
        alertname: SwimClusterDown
        exp_alerts:
          - &shop
            exp_labels: { cluster: shop, severity: critical }
            exp_annotations: { summary: Prometheus reaches no node of shop }
      - eval_time: 23h
        alertname: SwimClusterDown
        exp_alerts:
          - *shop
          - exp_labels: { cluster: mail, severity: critical }
            exp_annotations: { summary: Prometheus reaches no node of mail }
      - eval_time: 25h
        alertname: SwimClusterDown
        exp_alerts:
          - exp_labels: { severity: critical }
            exp_annotations: { summary: Prometheus reaches no node of any cluster }
