#!/usr/bin/env bash
# Runs RabbitMQ's rabbitmqadmin against the management API at HTTP_URL.
set -euo pipefail
. "$(dirname "$0")/../peer/find.sh"
rabbitmqadmin() { python3 "$rabbit_admin" "$@"; }
address=${HTTP_URL#http://}
admin() { rabbitmqadmin --host "${address%:*}" --port "${address##*:}" --vhost "$vhost" --format tsv "$@"; }
check() { [ "$1" = "$2" ] || { echo "rabbitmqadmin: $3: '$1', want '$2'"; exit 1; }; }
vhost=smoke-admin-$$ file=$(mktemp)
trap 'rm -f "$file"' EXIT

check "$(admin declare vhost name="$vhost")" "vhost declared" vhost
admin declare permission vhost="$vhost" user=guest configure='.*' write='.*' read='.*' >/dev/null
check "$(admin declare queue name=q durable=true arguments='{"x-max-length":10}')" "queue declared" queue
check "$(admin declare exchange name=x type=topic)" "exchange declared" exchange
check "$(admin declare binding source=x destination=q routing_key='a/b.*')" "binding declared" binding
check "$(admin publish exchange=x routing_key=a/b.c payload=one properties='{"headers":{"n":1}}')" "Message published" publish
check "$(admin publish exchange=x routing_key=elsewhere payload=two)" "Message published but NOT routed" unroutable
check "$(admin get queue=q count=5 ackmode=ack_requeue_true | cut -f1-4 | tail -n 1)" $'a/b.c\tx\t0\tone' get
admin export "$file" >/dev/null
check "$(admin purge queue name=q)" "queue purged" purge
check "$(admin delete binding source=x destination_type=queue destination=q properties_key='a%2Fb.%2A')" "binding deleted" unbind
check "$(admin delete exchange name=x)" "exchange deleted" "exchange's end"
check "$(admin delete queue name=q)" "queue deleted" "queue's end"
admin import "$file" >/dev/null
check "$(admin list bindings source destination routing_key | tail -n 1)" $'x\tq\ta/b.*' imported
check "$(admin delete vhost name="$vhost")" "vhost deleted" "vhost's end"
rabbitmqadmin --version
