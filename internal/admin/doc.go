// Package admin is the broker's HTTP side: health checks, Prometheus metrics
// and the management API with the paths and JSON field names that RabbitMQ's
// management plugin uses, so that its tools work here unchanged.
//
// What it shows comes from a [Source], which the broker implements; admin
// keeps no state of its own but the samples that rates are computed from, and
// the totals of other brokers. It knows neither queues nor logs nor
// connections, only the plain structs of source.go.
//
// The ways through the package:
//
//	server.go   listens, stops, dispatches: health and metrics beside the API
//	router.go   the table of API paths: one line for each resource and method
//	auth.go     HTTP basic authentication in front of everything but health
//	session.go  in place of the password: a signed cookie, for browsers
//	remote.go   where a request comes from, also through a proxy
//	api_*.go    one file for each family of resources
//	api_lacking.go  what RabbitMQ has and MirrorMQ doesn't
//	client.go   what is done over AMQP, as the user who asks
//	view_*.go   Source's structs as the JSON objects of internal/httpapi
//	list.go     paging and filtering, the same for every list
//	fields.go   sorting lists by a field, and showing some fields only
//	rates.go    samples counters and turns them into RabbitMQ's "…_details"
//	peer_totals.go  keeps the cluster's totals when other brokers stop
//	metrics.go  counters and histograms that the broker's rooms feed
//	collect.go  the Prometheus collector over Source
//
// A further resource of the management API is a handler and a line in
// router.go. What people see of all that is in package page.
package admin
