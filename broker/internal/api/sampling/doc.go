// Package sampling owns what the HTTP API remembers between requests: rates, histories, and the reasons
// why a queue needs an operator. All of it is in memory. The package knows no paths and no users.
//
// A [Sampler] has one goroutine, which reads the broker's counters in rounds, by default every 5 s. A rate
// is the difference between the last two rounds. A round gathers its numbers first, and locks only to
// record them. So a request never waits for a slow group or broker here.
//
//	sampler.go          the goroutine, and one round
//	rate.go             two samples of a counter; the rates of exchanges, connections and channels
//	queue_sample.go     the sampled numbers of a queue
//	idle_queues.go      chooses the queues that a round reads
//	queue_history.go    the history of each queue and of this broker, stored by package history
//	recent.go           turns samples into RabbitMQ's "…_details" and "message_stats" objects
//	queue_order.go      sorts and filters many queues by their samples
//	client_reports.go   collects every broker's report on its clients, in each round
//	cluster_history.go  the backlog and the rates of each vhost, in the whole cluster
//	attention.go        finds the reasons why a queue needs an operator
//	findings.go         lists those reasons with their cases and advice
//	peer_totals.go      keeps the cluster's totals from falling when other brokers stop
package sampling
