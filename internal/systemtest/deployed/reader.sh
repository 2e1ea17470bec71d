# shellcheck shell=bash
# The shared part of the scripts that follow the manual as a reader does. They build in a clone of the last
# commit, and run the results in namespaces, where the manual's ports are free.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

explain() { tail -n 30 "$work"/*.log; }

# block PAGE HEADING [NUMBER]: prints a block of commands. The blocks below a heading count from 0.
block() {
    awk -v heading="$2" -v wanted="${3:-0}" '
        /^```/ { code = !code; if (!code) number++; next }
        !code && sub(/^#+ /, "") { ours = $0 == heading; number = 0 }
        code && ours && number == wanted' "$work/clone/$1" | grep . || fail "$1 has no block ${3:-0} below \"$2\""
}

# in_box DIRECTORY and in_debian run the commands on their input, up to the first failure.
in_box() { "$kube" in env -C "$1" bash -ec "$(cat)" </dev/null; }
in_debian() { "$kube" on env -C /opt bash -ec "sudo() { if [ \$1 = -u ]; then runuser -u \$2 -- \"\${@:3}\"; else \"\$@\"; fi; }; $(cat)" </dev/null; }

# shows PATTERN: a line of the input must match.
shows() { prints "$1" cat; }

prepare_reader() {
    umask 022
    prepare_work
    .ci/debian podman
    git clone --quiet --no-tags -c advice.detachedHead=false . "$work/clone"
    root=$work/debian
    make_debian "$root"
    echo 'APT::Get::Assume-Yes "true"; Dpkg::Use-Pty "0";' >"$root/etc/apt/apt.conf.d/unattended"

    # Podman keeps its state in the work directory, and gets no help from systemd.
    export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf
    printf '[storage]\ndriver = "vfs"\ngraphroot = "%s"\nrunroot = "/run/containers"\n' "$work/containers" >"$CONTAINERS_STORAGE_CONF"
    cat >"$CONTAINERS_CONF" <<END
[containers]
cgroups = "no-conmon"
log_driver = "k8s-file"
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
[network]
network_backend = "cni"
network_config_dir = "$work/networks"
default_subnet = "10.89.0.0/24"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
runtime = "runc"
END
}

# take_tour START RUNNER…: starts three brokers with the command START, and takes the README's tour.
take_tour() {
    local port
    "${@:2}" <<<"$1" >"$work/brokers.log" 2>&1 &
    responds() { "${@:2}" <<<"test -e data/env; MIRRORMQ_API=http://127.0.0.1:$1 ./mirrormq rabbitmqctl await_startup"; }
    for port in 15672 15673 15674; do eventually responds $port "${@:2}"; done
    { block README.md "A tour" 0; block README.md "A tour" 1; echo 'echo "lines: $(wc -l <got)"'; } | "${@:2}" >"$work/tour.log" 2>&1
    shows '^first message$' <"$work/tour.log"
    shows '^30000$' <"$work/tour.log"
    shows '^lines: 30000$' <"$work/tour.log"
    shows DOWN <"$work/tour.log"
    "$kube" down
}
