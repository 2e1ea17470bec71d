# shellcheck shell=bash
set -e
/usr/local/bin/docker-entrypoint.sh rabbitmq-server &
server=$!
trap 'rabbitmqctl shutdown; wait "$server"; exit' TERM

until rabbitmqctl status >/dev/null 2>&1; do
    echo "waiting for the broker"
    sleep 1
done
rabbitmqctl await_startup

rabbitmqadmin declare exchange name=events type=topic durable=true
rabbitmqadmin declare queue name=audit durable=true
rabbitmqadmin declare binding source=events destination=audit routing_key='user.#'
rabbitmqctl list_bindings source_name destination_name | grep -q '^events.audit$'
echo "topology is ready"
wait "$server"
