package amqpcommands

import (
	"encoding/json"

	"github.com/urfave/cli/v2"
)

// jsonFlag returns the --json flag of commands that change something. With this flag, a command
// prints only its result to standard output, using the field names of the HTTP API.
func jsonFlag() cli.Flag {
	return &cli.BoolFlag{Name: "json", Usage: "print the result as JSON"}
}

// queueResult is a queue that was declared.
type queueResult struct {
	Name      string `json:"name"`
	Vhost     string `json:"vhost"`
	Ready     int    `json:"messages_ready"`
	Consumers int    `json:"consumers"`
}

// exchangeResult is an exchange that was declared.
type exchangeResult struct {
	Name  string `json:"name"`
	Vhost string `json:"vhost"`
	Type  string `json:"type"`
}

// bindingResult is a binding that was made, or removed.
type bindingResult struct {
	Source          string          `json:"source"`
	Vhost           string          `json:"vhost"`
	Destination     string          `json:"destination"`
	DestinationType string          `json:"destination_type"`
	RoutingKey      string          `json:"routing_key"`
	Arguments       json.RawMessage `json:"arguments"`
	ArgumentTypes   json.RawMessage `json:"argument_types,omitempty"`
}

// dropResult is a queue that was purged or deleted, with the number of dropped messages.
type dropResult struct {
	Name     string `json:"name"`
	Vhost    string `json:"vhost"`
	Messages int    `json:"message_count"`
}

// deleteResult is a deleted queue. Unacked includes the dead letters that it has kept.
type deleteResult struct {
	dropResult
	Unacked uint64 `json:"messages_unacknowledged,omitempty"`
}

// nameResult names an object that was changed or deleted.
type nameResult struct {
	Name  string `json:"name"`
	Vhost string `json:"vhost,omitempty"`
}

// publishResult counts the outcomes of publishes, using the field names of the API's message_stats.
type publishResult struct {
	Published int64   `json:"publish"`
	Confirmed int64   `json:"confirm"`
	Returned  int64   `json:"return_unroutable"`
	Nacked    int64   `json:"nack"`
	Seconds   float64 `json:"seconds"`
}
