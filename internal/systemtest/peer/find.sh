# shellcheck shell=bash disable=SC2034 # Its callers read the variables.
# Source this file to find the RabbitMQ in the directory $RABBIT_PREFIX, or else Debian's, as
# internal/host/launch does. The status is 1 if Debian's is missing. A wrong RABBIT_PREFIX ends the script.
#
#   rabbit_scripts  the directory of rabbitmq-server and rabbitmqctl
#   rabbit_admin    the Python program rabbitmqadmin, which may not be executable
#   rabbit_version  such as 4.2.5
if [ -n "${RABBIT_PREFIX:-}" ]; then
    rabbit_scripts=$RABBIT_PREFIX/lib/rabbitmq/sbin
    [ -x "$rabbit_scripts/rabbitmq-server" ] || { echo "RABBIT_PREFIX=$RABBIT_PREFIX holds no RabbitMQ" >&2; exit 1; }
    rabbit_version=$(basename "$RABBIT_PREFIX"/lib/rabbitmq/plugins/rabbit-* | cut -d - -f 2)
    rabbit_admin=$RABBIT_PREFIX/lib/rabbitmq/plugins/rabbitmq_management-$rabbit_version/priv/www/cli/rabbitmqadmin
else
    rabbit_scripts=/usr/lib/rabbitmq/bin rabbit_admin=/usr/bin/rabbitmqadmin
    [ -x "$rabbit_scripts/rabbitmq-server" ] && rabbit_version=$(dpkg-query -W -f '${Version}' rabbitmq-server)
fi
