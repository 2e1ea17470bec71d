# shellcheck shell=bash
# The shared part of the scripts that run our packages under systemd, Docker and RabbitMQ's operator.
# Each of them works in namespaces of its own, which .ci/kube makes, and which have no route to the outside.
set -euo pipefail
: "${MIRRORMQ:?run this script through make suite}"
self=$(readlink -f "$0")
suite=${self##*/}
cd "${self%/*}/../../.." || exit
kube=$PWD/.ci/kube
# The caller's variables may name another broker. Those of the tests stay, because .ci/skip needs one.
for variable in "${!MIRRORMQ_@}"; do [[ $variable = MIRRORMQ_TEST_* ]] || unset "$variable"; done

say() { echo "$suite: $(date +%T) $*"; }
fail() { echo "$suite: FAILED: $*" >&2; exit 1; }

# prepare_work makes the directory $work. If this machine can't run
# the suite, it skips the suite. After a failure, the script's function "explain" prints the logs.
prepare_work() {
    local why
    why=$("$kube" check) || exec .ci/skip "$suite: $why"
    work=$(mktemp -d)
    export work NAME=mq-$suite-$$
    trap 'rm -rf --one-file-system "$work"' EXIT
    "$kube" install
    trap '[ $? = 0 ] || explain || true; "$kube" down || true; rm -rf --one-file-system "$work"' EXIT
}

# prepare KIND: also builds a kind of package from the tested program into $work/dist.
prepare() {
    prepare_work
    SOURCE_DATE_EPOCH=1700000000 "$GO" -C packaging run . -out "$work/dist" -kinds "$1" -platforms linux/amd64 -binary "$MIRRORMQ" >/dev/null
}

# prepare_docker: builds the image that replaces RabbitMQ's, and points Docker's clients at the daemon of start_docker.
prepare_docker() {
    prepare image-rabbitmq
    command -v dockerd >/dev/null || .ci/debian docker.io
    .ci/debian skopeo
    unset "${!DOCKER_@}" "${!COMPOSE_@}" "${!TESTCONTAINERS_@}"
    export DOCKER_HOST=unix://$work/docker.sock DOCKER_CONFIG=$work/client
}

# start_docker: runs inside the namespaces, and sets $daemon.
start_docker() {
    # The namespaces have Kubernetes' search domains, but no server that answers for them.
    echo '{"dns-search": ["."], "dns-opts": ["ndots:0"]}' >"$work/daemon.json"
    dockerd --config-file "$work/daemon.json" --data-root "$work/docker" --host "$DOCKER_HOST" >>"$work/docker.log" 2>&1 &
    # shellcheck disable=SC2034 # The callers read it.
    daemon=$!
    eventually docker version
}

load_image() {
    skopeo copy --quiet --dest-daemon-host "$DOCKER_HOST" "oci-archive:$(echo "$work"/dist/*.tar)" docker-daemon:localhost/mirrormq:dev-rabbitmq
}

# make_debian ROOT: keeps a copy for later runs, because debootstrap takes a minute.
make_debian() {
    local root=$1 kept=${XDG_CACHE_HOME:-$HOME/.cache}/mirrormq-kube/bookworm.tar
    mkdir -p "$root" "${kept%/*}"
    if [ -e "$kept" ]; then
        tar -C "$root" --numeric-owner -xf "$kept"
        return
    fi
    unshare --mount debootstrap --variant=minbase --include=systemd,systemd-sysv,dbus,adduser,procps,init-system-helpers bookworm "$root" | tail -n 3
    tar -C "$root" --numeric-owner -cf "$kept.$$" .
    mv "$kept.$$" "$kept"
}

# prints PATTERN COMMAND…: the command must succeed, and a line of its output must match.
prints() {
    local output
    output=$("${@:2}" 2>&1) && grep -qE -- "$1" <<<"$output" || fail "${*:2} should succeed and print \"$1\", but printed: $output"
}

# eventually COMMAND…: repeats a command until it succeeds. The limit only ends a run that would hang.
eventually() {
    local end=$((SECONDS + 400)) output
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $end ] || fail "timed out: $*: $output"
        sleep 2
    done
}

# store LABEL COMMAND…: publishes 100 messages to the queue "orders", and records them if all are confirmed.
# The command runs mirrormq.
store() {
    local messages
    messages=$(seq -f "$1-%g" 100)
    "${@:2}" publish --quiet --declare orders <<<"$messages" && echo "$messages" >>"$work/confirmed"
}

# check_stored COMMAND…: empties the queue, which must hold all messages that were recorded since the last check.
check_stored() {
    local lost
    [ -s "$work/confirmed" ] || fail "no message was confirmed"
    "$@" consume --quiet orders >"$work/consumed"
    lost=$(comm -23 <(sort "$work/confirmed") <(sort "$work/consumed"))
    [ -z "$lost" ] || fail "BROKEN PROMISE: $(wc -l <<<"$lost") confirmed messages are lost, such as ${lost%%$'\n'*}"
    say "all $(wc -l <"$work/confirmed") confirmed messages have arrived"
    rm "$work/confirmed"
}
