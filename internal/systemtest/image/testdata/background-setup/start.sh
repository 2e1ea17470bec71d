#!/bin/sh
set -e
setup() {
    rabbitmqctl wait --timeout 60 "$RABBITMQ_PID_FILE"
    rabbitmqctl add_vhost warehouse
    rabbitmqctl add_user "$APP_USER" "$APP_PASSWORD"
    rabbitmqctl set_user_tags "$APP_USER" administrator
    rabbitmqctl set_permissions -p warehouse "$APP_USER" '.*' '.*' '.*'
    rabbitmqctl delete_user guest
    echo "setup is done"
}
setup &
exec rabbitmq-server "$@"
