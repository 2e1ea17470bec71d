package apicommands

import (
	"context"
	"net/url"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// flagWord is a boolean property with its name.
type flagWord struct {
	set  bool
	word string
}

// flagWords returns the names of the properties that are set, or "-" if none is.
func flagWords(flags ...flagWord) string {
	var words []string
	for _, f := range flags {
		if f.set {
			words = append(words, f.word)
		}
	}
	return orDash(strings.Join(words, ","))
}

// ExchangeListCommand returns the command "exchange list".
func ExchangeListCommand() *cli.Command {
	exchanges := listing[apitypes.Exchange]{
		"exchanges", true, []string{"VHOST", "NAME", "TYPE", "PROPERTIES"},
		func(x *apitypes.Exchange) []string {
			name := ui.PrintableName(x.Name)
			if x.Name == "" {
				name = "(default)"
			}
			return []string{ui.PrintableName(x.Vhost), name, x.Type, flagWords(flagWord{x.Durable, "durable"}, flagWord{x.AutoDelete, "auto-delete"}, flagWord{x.Internal, "internal"})}
		},
		nil,
	}
	return exchanges.command()
}

// BindingCommand returns the command "binding".
func BindingCommand() *cli.Command {
	bindings := listing[apitypes.Binding]{
		"bindings", true, []string{"VHOST", "EXCHANGE", "TO", "DESTINATION", "ROUTING KEY"},
		func(b *apitypes.Binding) []string {
			source := ui.PrintableName(b.Source)
			if b.Source == "" {
				source = "(default)"
			}
			return []string{ui.PrintableName(b.Vhost), source, b.DestinationType, ui.PrintableName(b.Destination), ui.PrintableName(b.RoutingKey)}
		},
		nil,
	}
	return noun("binding", "list the bindings of exchanges (see also bind, unbind)", bindings.command())
}

// ConnectionCommand returns the command "connection".
func ConnectionCommand() *cli.Command {
	connections := listing[apitypes.Connection]{
		"connections", false, []string{"BROKER", "NAME", "USER", "VHOST", "STATE", "TLS", "PROTOCOL", "CONTAINER"},
		func(n *apitypes.Connection) []string {
			name := n.Name
			if n.UserName != "" {
				name += " (" + n.UserName + ")"
			}
			return []string{
				ui.PrintableName(n.Node), ui.PrintableName(name), ui.PrintableName(n.User), ui.PrintableName(n.Vhost), n.State, strconv.FormatBool(n.TLS),
				orDash(n.Protocol), ui.PrintableName(orDash(n.ContainerID)),
			}
		},
		func(n *apitypes.Connection) string { return n.Node + " " + n.Name },
	}
	list := connections.command()
	list.Flags = append(list.Flags, &cli.StringFlag{Name: "user", Usage: "limit the list to the connections of `USER`"})
	list.Action = listAction(func(ctx context.Context, c *cli.Context, a *api.Client) error {
		if user := c.String("user"); user != "" {
			return connections.listAt(ctx, c, a, "connections/username/"+url.PathEscape(user))
		}
		return connections.list(ctx, c, a)
	})
	return noun("connection", "list the clients' connections", list)
}

// ChannelCommand returns the command "channel".
func ChannelCommand() *cli.Command {
	channels := listing[apitypes.Channel]{
		"channels", false, []string{"BROKER", "NAME", "USER", "VHOST", "CONSUMERS", "PREFETCH", "UNACKED", "UNCONFIRMED"},
		func(h *apitypes.Channel) []string {
			return []string{
				ui.PrintableName(h.Node), ui.PrintableName(h.Name), ui.PrintableName(h.User), ui.PrintableName(h.Vhost),
				ui.Thousands(h.Consumers), ui.Thousands(uint64(h.Prefetch)), ui.Thousands(h.Unacked), ui.Thousands(h.Unconfirmed),
			}
		},
		func(h *apitypes.Channel) string { return h.Node + " " + h.Name },
	}
	return noun("channel", "list the clients' channels", channels.command())
}

// ConsumerCommand returns the command "consumer".
func ConsumerCommand() *cli.Command {
	consumers := listing[apitypes.Consumer]{
		"consumers", true, []string{"BROKER", "VHOST", "QUEUE", "TAG", "CHANNEL", "USER", "PREFETCH", "PROPERTIES"},
		func(k *apitypes.Consumer) []string {
			return []string{
				ui.PrintableName(k.Channel.Node), ui.PrintableName(k.Queue.Vhost), ui.PrintableName(k.Queue.Name), ui.PrintableName(k.Tag),
				ui.PrintableName(k.Channel.Name), ui.PrintableName(k.Channel.User), ui.Thousands(uint64(k.Prefetch)),
				flagWords(flagWord{k.AckRequired, "acks"}, flagWord{k.Exclusive, "exclusive"}, flagWord{!k.Active, "waits"}),
			}
		},
		func(k *apitypes.Consumer) string { return k.Channel.Node + " " + k.Channel.Name + " " + k.Tag },
	}
	return noun("consumer", "list consumers and their queues", consumers.command())
}

func noun(name, usage string, verbs ...*cli.Command) *cli.Command {
	return &cli.Command{Name: name, Usage: usage, Subcommands: verbs}
}
