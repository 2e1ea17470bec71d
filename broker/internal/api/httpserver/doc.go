// Package httpserver is the broker's HTTP side: health checks, Prometheus metrics and the management
// API. The API has the same paths and JSON field names as RabbitMQ's management plugin, so tools
// written for RabbitMQ work here unchanged.
//
// The package owns paths, logins, the rights that user tags give, JSON and status codes. Package
// operations queries the broker's groups and clients, behind the interface [Source], and returns
// queues, clients and brokers as the structs of package apitypes. The handlers for users,
// permissions, vhosts, policies, parameters and limits need only the [Topology], so they read and change
// it themselves. Those for links, migrations and backups call the broker's [Jobs] directly.
//
// Package sampling owns the rates, the histories and the reasons for attention. Package websession owns the
// cookies that browsers send instead of a password, and package remote finds a client's address.
// A "view" is an object with the derived fields that a response needs.
//
// The main files are:
//
//	server.go   listens, stops, and dispatches requests to health checks, metrics or the API
//	router.go   the table of API paths: one line for each resource and method
//	handlers.go a type for the handlers of each subject, and their wiring
//	local.go    the part of the broker that all handlers share
//	auth.go     HTTP basic authentication for all paths except health checks and metrics
//	jobs.go     the one check that the jobs exist, and take work
//	topology.go reads and changes the topology
//	api_*.go    one file for each family of resources
//	api_move_messages.go  the web page's "move messages" action, and retrying dead letters
//	api_lacking.go  empty lists for RabbitMQ features that MirrorMQ lacks
//	as_client.go    requests that run as a client of the broker, for the requesting user
//	view_*.go   add rates and derived fields to objects
//	forward.go  asks other brokers about their clients; forwards requests to a queue's leader
//	limiter.go  limits concurrent requests and unread responses
//	list.go     paging and filtering, the same for every list
//	fields.go   sorts lists by a field, and limits responses to the requested fields
//	windows.go  reads which part of a history a request asks for
//
// To add a resource to the management API, write a handler for its subject's type, and add its route. The web
// page is in package page, and the metrics are in package metrics.
package httpserver
