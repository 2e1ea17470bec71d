# The parts of a Helm chart: a pod that doesn't run as root, its postStart hook and readiness probe,
# and a post-install job that reaches the broker over the network.
services:
  rabbitmq:
    image: rabbitmq:3-management
    hostname: rabbitmq-0
    user: "1001"
    entrypoint: [rabbitmq-server]
    environment:
      RABBITMQ_DEFAULT_USER: operator
      RABBITMQ_DEFAULT_PASS: chart-word
    ports: ["5672:5672"]
    post_start:
      - command:
          - /bin/sh
          - -ec
          - |
            until rabbitmqctl --erlang-cookie unused await_startup; do sleep 1; done
            rabbitmqctl enable_feature_flag all
            rabbitmqctl set_policy expire-replies '^reply\.' '{"expires": 60000}' --apply-to queues
            rabbitmq-queues rebalance all
            rabbitmq-upgrade await_online_quorum_plus_one
    healthcheck:
      test: [CMD, sh, -ec, "rabbitmq-diagnostics -q check_running && rabbitmq-diagnostics -q check_virtual_hosts"]
  setup:
    image: rabbitmq:3-management
    depends_on:
      rabbitmq: {condition: service_healthy}
    environment:
      PASSWORD: chart-word
    command:
      - bash
      - -ec
      - |
        admin() { rabbitmqadmin --host rabbitmq --username operator --password "$$PASSWORD" "$$@"; }
        until admin list vhosts; do sleep 1; done
        admin declare vhost name=app
        admin declare user name=app password=app-word tags=
        for user in app operator; do
          admin declare permission vhost=app user=$$user 'configure=.*' 'write=.*' 'read=.*'
        done
        admin --vhost app declare queue name=jobs durable=true
        admin --vhost app publish routing_key=jobs payload=hello
