# shellcheck shell=bash disable=SC2154 # The script "operator" sets $image.
# Replaces the four functions of the script "operator" that need RabbitMQ's operator. A broker gets the
# names, paths, user, settings, probes and commands that it gets from version 2.22. The probes come more often.

start_operator() { say "OPERATOR is not set, so objects of the same shape stand in for RabbitMQ's operator"; }

# settings NAME REPLICAS plain|tls PLUGINS
settings() {
    local server
    printf '%s = %s\n' cluster_name "$1" default_user tester default_pass test-word \
        cluster_formation.target_cluster_size_hint "$2" cluster_formation.peer_discovery_backend rabbit_peer_discovery_k8s \
        cluster_formation.k8s.address_type hostname cluster_formation.k8s.host kubernetes.default \
        auth_mechanisms.1 PLAIN auth_mechanisms.2 AMQPLAIN cluster_partition_handling pause_minority log.console true \
        disk_free_limit.absolute 2GB queue_master_locator min-masters total_memory_available_override_value 858993460
    [ "$3" = tls ] || return 0
    printf '%s = %s\n' listeners.tcp none listeners.ssl.default 5671 management.ssl.port 15671 prometheus.ssl.port 15691
    for server in ssl_options management.ssl prometheus.ssl; do
        printf '%s = /etc/rabbitmq-tls/%s\n' $server.certfile tls.crt $server.keyfile tls.key
    done
    [[ $4 != *mqtt* ]] || printf '%s = %s\n' mqtt.listeners.tcp none mqtt.listeners.ssl.default 8883
}

# A change of the settings rolls the pods, unless only the size changes.
apply() {
    local amqp=5672 http=15672 scheme=HTTP labels="{app.kubernetes.io/name: $1}"
    [ "$3" = plain ] || amqp=5671 http=15671 scheme=HTTPS
    kubectl apply -f - >/dev/null <<END
apiVersion: v1
kind: Secret
metadata: {name: $1-default-user}
stringData: {username: tester, password: test-word}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: $1}
data:
  cookie: the-cookie-of-the-test-cluster-$1
  plugins: "[rabbitmq_management,rabbitmq_prometheus,rabbitmq_peer_discovery_k8s${4:+,$4}]."
  settings: |
$(settings "$@" | sed 's/^/    /')
---
apiVersion: v1
kind: Service
metadata: {name: $1}
spec:
  selector: $labels
  ports: [{name: amqp, port: $amqp}, {name: http, port: $http}, {name: metrics, port: 15691}, {name: mqtt, port: 8883}]
---
apiVersion: v1
kind: Service
metadata: {name: $1-nodes}
spec: {selector: $labels, clusterIP: None, publishNotReadyAddresses: true, ports: [{port: 25672}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: $1-server}
spec:
  replicas: $2
  serviceName: $1-nodes
  podManagementPolicy: Parallel
  selector: {matchLabels: $labels}
  volumeClaimTemplates: [{metadata: {name: persistence}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}}]
  template:
    metadata: {labels: $labels, annotations: {settings: "$(settings "$@" | grep -v size_hint | cksum)"}}
    spec:
$(pod "$1" $amqp $http $scheme | sed 's/^/      /')
END
}

# pod NAME AMQP-PORT HTTP-PORT SCHEME
pod() {
    local week=604800
    cat <<END
terminationGracePeriodSeconds: $week
securityContext: {runAsUser: 999, fsGroup: 0, seccompProfile: {type: RuntimeDefault}}
volumes:
  - {name: home, emptyDir: {}}
  - {name: plugins, emptyDir: {}}
  - {name: given, configMap: {name: $1}}
  - {name: tls, secret: {secretName: certificate, defaultMode: 0400}}
initContainers:
  - name: prepare
    image: $image
    command: [sh, -ec, 'cd; cp /given/cookie .erlang.cookie; chmod 600 .erlang.cookie; sed "" /given/plugins >/operator/enabled_plugins; sleep 0']
    volumeMounts: [{name: home, mountPath: /var/lib/rabbitmq}, {name: plugins, mountPath: /operator}, {name: given, mountPath: /given}]
containers:
  - name: rabbitmq
    image: $image
    resources: {requests: {cpu: 200m}, limits: {memory: 1Gi}}
    securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    env:
      - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - {name: RABBITMQ_NODENAME, value: "rabbit@\$(POD).$1-nodes.default"}
      - {name: RABBITMQ_USE_LONGNAME, value: "true"}
      - {name: RABBITMQ_ENABLED_PLUGINS_FILE, value: /operator/enabled_plugins}
      - {name: K8S_SERVICE_NAME, value: $1-nodes}
      - {name: K8S_HOSTNAME_SUFFIX, value: .$1-nodes.default}
    volumeMounts:
      - {name: home, mountPath: /var/lib/rabbitmq}
      - {name: persistence, mountPath: /var/lib/rabbitmq/mnesia}
      - {name: plugins, mountPath: /operator}
      - {name: tls, mountPath: /etc/rabbitmq-tls}
      - {name: given, mountPath: /etc/rabbitmq/conf.d/90-operator.conf, subPath: settings}
    startupProbe:
      httpGet: {path: /api/health/checks/reached-target-cluster-size, port: $3, scheme: $4}
      periodSeconds: 2
      timeoutSeconds: 5
      failureThreshold: 150
    readinessProbe: {tcpSocket: {port: $2}, periodSeconds: 2, timeoutSeconds: 5}
    lifecycle:
      preStop:
        exec:
          command:
            - bash
            - -c
            - for step in await_online_quorum_plus_one await_online_synchronized_mirror drain; do rabbitmq-upgrade \$step -t $week; done
END
}

reconcile() {
    local name plugins
    plugins=$(kubectl get configmap "$1" -o 'jsonpath={.data.plugins}' | tr '[],.' ' ')
    for name in $(pods "$1" metadata.name); do in_pod "$name" sh -c "rabbitmq-plugins set $plugins" >/dev/null; done
    in_pod "$1-server-0" bash -c 'rabbitmqctl enable_feature_flag all && rabbitmq-queues rebalance all' >/dev/null
}

delete() { kubectl delete statefulset "$1-server"; }
