#!/bin/sh
# Runs its arguments. If root starts the broker, the broker runs as rabbitmq and gets the volume.
set -eu
[ "$#" -gt 0 ] || set -- rabbitmq-server
case "$(id -u) ${1##*/} ${2-}" in
"0 rabbitmq-server "* | "0 mirrormq serve")
    # A file that is mounted read-only keeps its owner. The broker reports it if that matters.
    # Groups and the log directory stay as they are, because other programs may share them.
    find /var/lib/rabbitmq ! -user rabbitmq -exec chown -h rabbitmq {} + 2>/dev/null || true
    exec gosu rabbitmq "$@"
    ;;
esac
exec "$@"
