package amqpcommands

import (
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// destination is where the command line of "publish" sends its messages.
type destination struct {
	exchange, key       string
	hasExchange, hasKey bool // false if a record's own exchange or key applies
	isQueue             bool // the key is the argument QUEUE
}

// readDestination also returns the remaining arguments, which hold the body. Only records may do without a destination.
func readDestination(c *cli.Context, ofRecords bool) (to destination, rest []string, err error) {
	to = destination{exchange: c.String("exchange"), key: c.String("routing-key"), hasKey: c.IsSet("routing-key")}
	to.hasExchange = to.hasKey || c.IsSet("exchange") // A key alone goes to the default exchange.
	rest = c.Args().Slice()
	switch {
	case to.hasExchange, ofRecords && len(rest) == 0:
	case len(rest) == 0 || rest[0] == "":
		return to, nil, exit.Usagef("publish where? name a queue, or --exchange and --routing-key")
	default:
		to, rest = destination{key: rest[0], hasExchange: true, hasKey: true, isQueue: true}, rest[1:]
	}
	switch {
	case c.Bool("declare") && to.exchange != "":
		return to, nil, exit.Usagef("--declare declares a queue; it makes no sense with --exchange")
	case c.Bool("declare") && !to.hasKey:
		return to, nil, exit.Usagef("--declare needs the name of a queue")
	}
	return to, rest, nil
}

// route returns the exchange and the routing key with which to publish a record that has the given ones.
func (d destination) route(exchange, key string) (string, string) {
	if d.hasExchange {
		exchange = d.exchange
	}
	if d.hasKey {
		key = d.key
	}
	return exchange, key
}

// withoutOrigin returns the hint for records that can't keep their exchange and routing key in the queue.
func (d destination) withoutOrigin() string {
	return "to publish without the exchange and the routing key, name the queue with --routing-key " + ui.ShellWord(d.key)
}
