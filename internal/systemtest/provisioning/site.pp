# Uses the types of the module rabbitmq. The vhost puppet, the user worker and the queue inbox come
# from base.json. The fact phase is create, change or remove.
$ensure = if $phase == 'remove' { absent } else { present }
$number = if $phase == 'create' { 10 } else { 20 }

rabbitmq_user { 'billing':
  ensure   => $ensure,
  password => "secret-${number}",
  admin    => $phase == 'create',
  tags     => ['monitoring'],
}
rabbitmq_user_permissions { 'worker@puppet':
  ensure               => $ensure,
  configure_permission => "^worker\\.${number}",
  write_permission     => '.*',
  read_permission      => '.*',
}
rabbitmq_policy { 'short@puppet':
  ensure     => $ensure,
  pattern    => '^orders\.',
  applyto    => 'queues',
  priority   => $number,
  definition => { 'max-length' => '1000' },
}
rabbitmq_parameter { 'mover@puppet':
  ensure         => $ensure,
  component_name => 'shovel',
  value          => { 'src-uri' => 'amqp://', 'src-queue' => 'from', 'dest-uri' => 'amqp://', 'dest-queue' => "to-${number}" },
}

# The brokers share only one optional plugin. The playbook, which runs first, enables it in the phase
# create and disables it in the phase remove.
if $phase != 'remove' {
  rabbitmq_plugin { 'rabbitmq_prometheus': ensure => if $phase == 'create' { absent } else { present } }
}

# These types can only create and remove.
if $phase != 'change' {
  rabbitmq_vhost { 'billing': ensure => $ensure }
  rabbitmq_exchange { 'events@puppet':
    ensure    => $ensure,
    type      => 'topic',
    durable   => true,
    arguments => { 'alternate-exchange' => 'amq.fanout' },
  }
  rabbitmq_queue { 'orders@puppet':
    ensure    => $ensure,
    arguments => { 'x-message-ttl' => 60000, 'x-dead-letter-exchange' => 'amq.fanout' },
  }
  rabbitmq_binding { 'inbox':
    ensure           => $ensure,
    source           => 'amq.topic',
    destination      => 'inbox',
    vhost            => 'puppet',
    destination_type => 'queue',
    routing_key      => 'order',
  }
}
