package command

import (
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// flagWord is a boolean property with its name.
type flagWord struct {
	set  bool
	word string
}

// flagWords names the properties that are set, "-" for none.
func flagWords(flags ...flagWord) string {
	var words []string
	for _, f := range flags {
		if f.set {
			words = append(words, f.word)
		}
	}
	return orDash(strings.Join(words, ","))
}

// queueCommand groups all operations on queues, as the other noun commands do for their objects.
// `declare queue` and `delete queue` are older names.
func queueCommand() *cli.Command {
	list := queuesCommand()
	list.Name = "list"
	purge := purgeCommand()
	return noun("queue", "manage queues: declare, list, purge, delete",
		named(declareCommand(), "queue", "declare"), list, purge, named(deleteCommand(), "queue", "delete"))
}

func exchangeCommand() *cli.Command {
	exchanges := listing[httpapi.Exchange]{
		"exchanges", true, []string{"VHOST", "NAME", "TYPE", "PROPERTIES"},
		func(x *httpapi.Exchange) []string {
			name := printableName(x.Name)
			if x.Name == "" {
				name = "(default)"
			}
			return []string{printableName(x.Vhost), name, x.Type, flagWords(flagWord{x.Durable, "durable"}, flagWord{x.AutoDelete, "auto-delete"}, flagWord{x.Internal, "internal"})}
		},
		nil,
	}
	return noun("exchange", "manage exchanges: declare, list, delete",
		named(declareCommand(), "exchange", "declare"), exchanges.command(), named(deleteCommand(), "exchange", "delete"))
}

func bindingCommand() *cli.Command {
	bindings := listing[httpapi.Binding]{
		"bindings", true, []string{"VHOST", "EXCHANGE", "TO", "DESTINATION", "ROUTING KEY"},
		func(b *httpapi.Binding) []string {
			source := printableName(b.Source)
			if b.Source == "" {
				source = "(default)"
			}
			return []string{printableName(b.Vhost), source, b.DestinationType, printableName(b.Destination), printableName(b.RoutingKey)}
		},
		nil,
	}
	return noun("binding", "list the bindings of exchanges (see also bind, unbind)", bindings.command())
}

func connectionCommand() *cli.Command {
	connections := listing[httpapi.Connection]{
		"connections", false, []string{"BROKER", "NAME", "USER", "VHOST", "STATE", "TLS"},
		func(n *httpapi.Connection) []string {
			name := n.Name
			if n.UserName != "" {
				name += " (" + n.UserName + ")"
			}
			return []string{printableName(n.Node), printableName(name), printableName(n.User), printableName(n.Vhost), n.State, strconv.FormatBool(n.TLS)}
		},
		func(n *httpapi.Connection) string { return n.Node + " " + n.Name },
	}
	return noun("connection", "list the clients' connections", connections.command())
}

func channelCommand() *cli.Command {
	channels := listing[httpapi.Channel]{
		"channels", false, []string{"BROKER", "NAME", "USER", "VHOST", "CONSUMERS", "PREFETCH", "UNACKED", "UNCONFIRMED"},
		func(h *httpapi.Channel) []string {
			return []string{
				printableName(h.Node), printableName(h.Name), printableName(h.User), printableName(h.Vhost),
				thousands(h.Consumers), thousands(uint64(h.Prefetch)), thousands(h.Unacked), thousands(h.Unconfirmed),
			}
		},
		func(h *httpapi.Channel) string { return h.Node + " " + h.Name },
	}
	return noun("channel", "list the clients' channels", channels.command())
}

func consumerCommand() *cli.Command {
	consumers := listing[httpapi.Consumer]{
		"consumers", true, []string{"BROKER", "VHOST", "QUEUE", "TAG", "CHANNEL", "USER", "PREFETCH", "PROPERTIES"},
		func(k *httpapi.Consumer) []string {
			return []string{
				printableName(k.Channel.Node), printableName(k.Queue.Vhost), printableName(k.Queue.Name), printableName(k.Tag),
				printableName(k.Channel.Name), printableName(k.Channel.User), thousands(uint64(k.Prefetch)),
				flagWords(flagWord{k.AckRequired, "acks"}, flagWord{k.Exclusive, "exclusive"}, flagWord{!k.Active, "waits"}),
			}
		},
		func(k *httpapi.Consumer) string { return k.Channel.Node + " " + k.Channel.Name + " " + k.Tag },
	}
	return noun("consumer", "list consumers and their queues", consumers.command())
}

func noun(name, usage string, verbs ...*cli.Command) *cli.Command {
	return &cli.Command{Name: name, Usage: usage, Subcommands: verbs}
}

// named renames a subcommand of group and returns it.
func named(group *cli.Command, subcommand, name string) *cli.Command {
	for _, c := range group.Subcommands {
		if c.Name == subcommand {
			c.Name = name
			return c
		}
	}
	panic("no subcommand " + subcommand)
}
