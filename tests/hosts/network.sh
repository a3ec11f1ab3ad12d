# shellcheck shell=bash
# Hosts on a virtual network, for the scripts that source this file. Each host is a network namespace. Needs root.

# isolate SECONDS ARGUMENT… restarts the script with these arguments in new network, mount and PID namespaces, and creates the
# bridge `switch` there. Call it first. However the script exits, the kernel then removes its processes, hosts and mounts, and
# its files in /run. The script is killed after SECONDS.
isolate() {
    if [ -z "${IS_ISOLATED-}" ]; then
        IS_ISOLATED=1 exec timeout --signal KILL "$1" \
            unshare --net --mount --pid --fork --kill-child --mount-proc "$(realpath "$0")" "${@:2}"
    fi
    unset IS_ISOLATED
    # The script is PID 1 now, which ignores a signal unless it has a handler.
    trap 'exit 130' HUP INT TERM
    # `ip netns` keeps its names in /run.
    mount -t tmpfs hosts /run || exit
    # A node that names no state file writes none into the home of the user.
    export SWIM_DEFAULT_STATE=off
    add_bridge switch
}

add_bridge() { ip link add "$1" up type bridge || exit; }

# add_host NAME [ADDRESS/PREFIX] creates a host for `ip netns exec NAME` and `ip -n NAME`. Its `eth0` leads to the port `to-NAME`
# of `switch`, so NAME has at most 12 characters.
add_host() {
    ip netns add "$1" &&
        ip link add "to-$1" up master switch type veth peer name eth0 netns "$1" &&
        ip -n "$1" link set lo up &&
        ip -n "$1" link set eth0 up || exit
    [ $# = 1 ] || ip -n "$1" address add "$2" dev eth0 || exit
}

# delay_host NAME MILLISECONDS delays each packet to and from a host, which sends at most 200 Mbit/s. NAME has at most 10 characters.
# The kernel may lack netem, so the packets pass through the programs of the packages vde-switch and vde-wirefilter.
delay_host() {
    # They drop packets of a larger burst.
    sysctl -qw net.unix.max_dgram_qlen=10000 &&
        tc -n "$1" qdisc add dev eth0 root tbf rate 200mbit burst 64k limit 8m || exit
    add_bridge "near-$1"
    ip tuntap add "in-$1" mode tap &&
        ip tuntap add "out-$1" mode tap &&
        ip link set "to-$1" master "near-$1" &&
        ip link set "in-$1" up txqueuelen 10000 master "near-$1" &&
        ip link set "out-$1" up txqueuelen 10000 master switch &&
        vde_switch --daemon --hub --tap "in-$1" --sock "/run/vde-$1" </dev/null || exit
    # It exits at the end of its standard input.
    sleep infinity | wirefilter -v "/run/vde-$1:tap://out-$1" -d "$2" >"/run/vde-$1.log" 2>&1 &
    # It also drops packets while it waits for a processor, which would make a transfer depend on the load of the machine.
    chrt --fifo --pid 1 $! || echo "warning: wirefilter has no real-time priority, so it may drop packets on a busy machine" >&2
}

# soon COMMAND… repeats a command until it succeeds, and prints how long that took. After `soon_timeout` seconds, it fails the
# script and prints the command's output, which is kept in the file `last`.
soon_timeout=90
soon() {
    local begun=$SECONDS
    until "$@" >last 2>&1; do
        [ $((SECONDS - begun)) -lt "$soon_timeout" ] || { echo "still not: $*" && cat last; exit 1; }
        sleep 0.2
    done
    echo "$((SECONDS - begun)) s: $*"
}
