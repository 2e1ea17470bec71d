#!/usr/bin/env bash
set -euo pipefail
pid_file=/var/lib/rabbitmq/mnesia/rabbit@$(hostname -s).pid

rabbitmq-server -detached
rabbitmqctl wait --timeout 60 "$pid_file"
rabbitmqctl add_user dev dev-word
rabbitmqctl stop

rabbitmq-server -detached
rabbitmqctl wait --timeout 60 "$pid_file"
rabbitmqctl set_permissions dev '.*' '.*' '.*'
rabbitmqctl shutdown

exec rabbitmq-server
