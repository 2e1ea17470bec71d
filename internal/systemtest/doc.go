// Package systemtest holds the tests that start whole brokers, most of them as
// processes, and see them from outside as their clients do:
//
//	beside       requests that RabbitMQ answers in the same way  make rabbitmq
//	conformance  the integration tests of rabbitmq/amqp091-go    make conformance
//	smoke        five client libraries of other languages        make smoke
//	crashtest    one broker, killed under load                   make crash
//	storagetest  one broker, whose disk has no room and then has    make storage
//	testcluster  three brokers with faults; its clusters are     make faults, chaos,
//	             also those of client's tests                    standstill, catchup, starved
//	limits       more than a broker in little memory can take    make limits
//	hosts        brokers in network namespaces of their own,     make hosts
//	             with single links cut, or as pods
//	upgrade      the data that released brokers wrote            make released
//	install      the program and the SDK, as users get them
//	installed    the .deb, from its installation to its purge    make installed
//	wine         the build for Windows, under Wine               make windows
//
// Each is a folder of its own. Package pods reads what Kubernetes would start.
package systemtest
