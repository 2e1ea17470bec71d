# Uses the modules of community.rabbitmq. A task's tags are the phases in which it runs. The vhost
# ansible, the user worker and the queue inbox come from base.json.
- hosts: all
  gather_facts: false
  ignore_errors: true
  vars:
    ansible_python_interpreter: /usr/bin/python3
    state: "{{ 'absent' if phase == 'remove' else 'present' }}"
    number: "{{ 10 if phase == 'create' else 20 }}"
  tasks:
    - name: plugin
      tags: [create, remove]
      community.rabbitmq.rabbitmq_plugin:
        names: rabbitmq_prometheus
        new_only: true
        state: "{{ 'disabled' if phase == 'remove' else 'enabled' }}"
    - name: feature_flag
      tags: [create]
      community.rabbitmq.rabbitmq_feature_flag: {name: quorum_queue}
    - name: vhost
      tags: [create, remove]
      community.rabbitmq.rabbitmq_vhost: {name: shop, state: "{{ state }}"}
    - name: vhost_tracing
      tags: [change]
      community.rabbitmq.rabbitmq_vhost: {name: shop, tracing: true}
    - name: vhost_limits
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_vhost_limits: {vhost: ansible, max_queues: "{{ number }}", max_connections: 50, state: "{{ state }}"}
    - name: user
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_user:
        user: app
        password: "secret-{{ number }}"
        update_password: always
        tags: "{{ 'management' if phase == 'create' else 'monitoring,policymaker' }}"
        permissions:
          - {vhost: ansible, configure_priv: '^app\.{{ number }}', write_priv: .*, read_priv: .*}
        topic_permissions:
          - {vhost: ansible, exchange: amq.topic, write_priv: "^{{ number }}", read_priv: .*}
        state: "{{ state }}"
    - name: user_limits
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_user_limits: {user: worker, max_connections: "{{ number }}", max_channels: 100, state: "{{ state }}"}
    - name: policy
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_policy:
        name: short
        vhost: ansible
        pattern: '^orders\.'
        apply_to: queues
        priority: "{{ number }}"
        tags: {max-length: 1000}
        state: "{{ state }}"
    - name: parameter
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_parameter:
        component: federation-upstream
        name: north
        vhost: ansible
        # The leading space keeps Ansible from turning the text into a dictionary.
        value: ' {"uri": "amqp://127.0.0.1:1", "prefetch-count": {{ number }}}'
        state: "{{ state }}"
    - name: global_parameter
      tags: [create, change, remove]
      community.rabbitmq.rabbitmq_global_parameter: {name: region, value: ' {"zone": {{ number }}}', state: "{{ state }}"}
    - name: unbinding
      tags: [remove]
      community.rabbitmq.rabbitmq_binding: {name: events, destination: orders, type: queue, routing_key: "order.#", vhost: ansible, state: absent}
    - name: exchange
      tags: [create, remove]
      community.rabbitmq.rabbitmq_exchange: {name: events, type: topic, vhost: ansible, state: "{{ state }}"}
    - name: queue
      tags: [create, remove]
      community.rabbitmq.rabbitmq_queue: {name: orders, message_ttl: 60000, vhost: ansible, state: "{{ state }}"}
    - name: binding
      tags: [create]
      community.rabbitmq.rabbitmq_binding: {name: events, destination: orders, type: queue, routing_key: "order.#", vhost: ansible}
    - name: publish
      tags: [change]
      community.rabbitmq.rabbitmq_publish: {url: "amqp://guest:guest@127.0.0.1:5672/ansible", queue: inbox, durable: true, body: hello}
    - name: lookup
      tags: [change]
      ansible.builtin.assert:
        that: lookup('community.rabbitmq.rabbitmq', url='amqp://guest:guest@127.0.0.1:5672/ansible', queue='inbox', wantlist=true) | flatten | map(attribute='msg') | list == ['hello']
