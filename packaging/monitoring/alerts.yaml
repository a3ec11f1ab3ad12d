# Alert rules for Prometheus. `swim check` explains each alert about a trouble.
#
# A trouble with symptom="true" is explained by another one, and its member may be healthy.
groups:
  - name: swim
    rules:
      # If all nodes are cut off, none of them can tell who has failed. Prometheus can: it does not reach that member either.
      - record: swim:members_down
        expr: >-
          (max by (cluster, member) (swim_member_missing)
          unless on (cluster, member) label_replace(swim_info, "member", "$1", "name", "(.*)"))
          and on (cluster) count by (cluster) (swim_trouble{kind="cut-off"}) >= count by (cluster) (swim_info)
      # A member that still runs knows more of the cause, and has its own alert below.
      - alert: SwimMemberFailed
        expr: >-
          (max by (cluster, member) (swim_trouble{kind="failed",symptom=""}) or swim:members_down)
          unless on (cluster, member) swim_trouble{kind=~"cut-off|alone|unreachable|crash-loop"}
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} has failed"
          description: "If it is gone for good, `swim force-leave {{ $labels.member }}` ends this alert"
      # All other rules need a node that reports. The name of a cluster is remembered for a day; after that, the alert
      # continues without a name, unless another cluster reports.
      - alert: SwimClusterDown
        expr: >-
          (group by (cluster) (last_over_time(swim_info[1d])) unless on (cluster) swim_info)
          or on () absent(swim_info)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus reaches no node of {{ with $labels.cluster }}{{ . }}{{ else }}any cluster{{ end }}"
      - alert: SwimCrashLoop
        expr: max by (cluster, member) (swim_trouble{kind="crash-loop"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} crashes repeatedly"
          description: "It restarts without leaving the cluster: its log has the cause"
      - alert: SwimFlapping
        expr: max by (cluster, member) (swim_trouble{kind="flapping"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is repeatedly declared dead, and rejoins"
      # Under loss everywhere, the first members are named before most of them are.
      - alert: SwimLossyMember
        expr: >-
          max by (cluster, member) (swim_trouble{kind="lossy"})
          unless on (cluster) swim_trouble{kind="lossy-network"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} loses packets"
          description: "Its swim_packet_loss_ratio shows how many"
      - alert: SwimLossyNetwork
        expr: max by (cluster) (swim_trouble{kind="lossy-network"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Most members of {{ $labels.cluster }} lose packets"
      - record: swim:nodes_cut_off
        expr: >-
          count by (cluster) (swim_trouble{kind="cut-off"})
          unless on (cluster) swim_trouble{kind="zone",symptom=""}
      - alert: SwimCutOff
        expr: max by (cluster, member) (swim_trouble{kind="cut-off"}) and on (cluster) swim:nodes_cut_off == 1
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} reaches at most half of {{ $labels.cluster }}"
          description: "It is isolated, or the other hosts are down: `swim check` on it names them"
      - alert: SwimPartition
        expr: swim:nodes_cut_off > 1
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} nodes reach at most half of {{ $labels.cluster }}"
          description: "The network is split, or the other hosts are down: `swim check` names them"
      # Stands for the failed members of that zone.
      - alert: SwimZoneUnreachable
        expr: max by (cluster, member) (swim_trouble{kind="zone",symptom=""})
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "The zone {{ $labels.member }} and the other zones of {{ $labels.cluster }} do not reach each other"
      # Each node knows as many members as any other one, and at least those that Prometheus reaches.
      - record: swim:members_known
        expr: >-
          sum by (job, instance) (swim_members{state=~"alive|suspect"})
          * on (job, instance) group_left (cluster) swim_info
      - alert: SwimSplit
        expr: >-
          (min by (cluster) (swim:members_known) < max by (cluster) (swim:members_known)
          or min by (cluster) (swim:members_known) < count by (cluster) (swim_info))
          unless on (cluster) swim_trouble{kind=~"zone|cut-off|alone|unreachable"}
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.cluster }} is split: a node knows {{ $value }} members, and there are more"
          description: "The parts unite by themselves once the network between them works"
      - alert: SwimAlone
        expr: max by (cluster, member) (swim_trouble{kind="alone"})
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.member }} does not find its cluster, {{ $labels.cluster }}"
      - alert: SwimUnreachable
        expr: max by (cluster, member) (swim_trouble{kind="unreachable"})
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "Others of {{ $labels.cluster }} cannot reach {{ $labels.member }} at the address that it advertises"
      - alert: SwimBlocked
        expr: max by (cluster, kind, member, what) (swim_trouble{kind=~"blocked|tcp-blocked|apart"})
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: >-
            Packets between {{ $labels.member }} and {{ with $labels.what }}{{ . }}{{ else }}others{{ end }} of
            {{ $labels.cluster }} are lost
      - alert: SwimOtherKey
        expr: max by (cluster, member) (swim_trouble{kind="wrong-key"})
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} and others of {{ $labels.cluster }} use different keys"
          description: "If it belongs to this cluster, it missed a change of the key: copy the key to its host, and restart it"
      - alert: SwimNameConflict
        expr: max by (cluster, member) (swim_trouble{kind="conflict"})
        labels: { severity: critical }
        annotations:
          summary: "Two nodes of {{ $labels.cluster }} have the name {{ $labels.member }}"
      - alert: SwimServiceFails
        expr: max by (cluster, member, what) (swim_trouble{kind="service"})
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "The service {{ $labels.what }} on {{ $labels.member }} of {{ $labels.cluster }} fails"
      - alert: SwimNoLocks
        expr: count by (cluster) (swim_trouble{kind="lock-voters"})
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "Nodes of {{ $labels.cluster }} reach no majority of the lock voters, and get no lock"
      # A voter that has failed has an alert above. This is for one that has left, or runs without locks.
      - alert: SwimVoterMissing
        expr: max by (cluster, member) (swim_trouble{kind="voter-missing",symptom=""})
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The lock voter {{ $labels.member }} of {{ $labels.cluster }} is missing"
      # `swim check` says more about each.
      - alert: SwimMisconfigured
        expr: >-
          max by (cluster, kind, member, what) (
          swim_trouble{kind=~"slow|cluster|identity|clock|key-file|reload|state|port|busy|foreign|lock-settings|handler"})
        for: 15s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} has a trouble: {{ $labels.kind }} {{ $labels.what }}"
      - alert: SwimSlow
        expr: >-
          rate(swim_late_seconds_total[5m]) * on (job, instance) group_left (cluster, name) swim_info > 0.2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.cluster }} is starved of CPU"
      - alert: SwimHandlerFailed
        expr: >-
          sum by (job, instance) (increase(swim_handler_runs_total{outcome!~"succeeded|dropped"}[15m]))
          * on (job, instance) group_left (cluster, name) swim_info > 0
        labels: { severity: warning }
        annotations:
          summary: "A handler failed on {{ $labels.name }} of {{ $labels.cluster }}"
          description: "It ended with an error, or took longer than on_timeout: the log says which"
      - alert: SwimEventsLost
        expr: >-
          increase(swim_events_lost_total[15m]) * on (job, instance) group_left (cluster, name) swim_info > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.name }} of {{ $labels.cluster }} has lost events: {{ $labels.place }}"
          description: "Handlers and clients have not seen them: the log says how many, and why"
