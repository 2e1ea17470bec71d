# shellcheck shell=sh
set -eu
cat >/etc/rabbitmq/conf.d/30-user.conf <<END
default_user = ops
default_pass = $(cat /run/secrets/password)
END
exec docker-entrypoint.sh "$@"
