package apicommands

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// RetainedCommand returns the command "retained".
func RetainedCommand() *cli.Command {
	search := func() cli.Flag {
		return &cli.StringFlag{Name: "search", Usage: "select the messages whose topic or value contains `TEXT`"}
	}
	return noun("retained", "list and delete the retained messages of MQTT", &cli.Command{
		Name: "list", Usage: "list retained messages with their values", ArgsUsage: "[FILTER]",
		Description: `Examples:
   mirrormq retained list 'home/+/temperature'
   mirrormq retained list --search offline`,
		Flags: api.Flags(mqttVhostFlag(), search(), pageFlag()), Action: optionalNameAction("a filter", retainedList),
	}, &cli.Command{
		Name: "tree", Usage: "list one level of the tree of topics", ArgsUsage: "[TOPIC]",
		Flags: api.Flags(mqttVhostFlag(), search(), pageFlag()), Action: optionalNameAction("a topic", retainedTree),
	}, &cli.Command{
		Name: "show", Usage: "show a whole retained message", ArgsUsage: "TOPIC",
		Flags: api.Flags(mqttVhostFlag()), Action: nameAction("a topic", retainedShow),
	}, &cli.Command{
		Name: "delete", Usage: "delete the retained messages of a topic or a filter", ArgsUsage: "FILTER",
		Description: `The command first shows what it will delete. A message that changes after that preview stays.
Subscribers are not told.

Examples:
   mirrormq retained delete home/hall/light
   mirrormq retained delete 'home/attic/#' --dry-run`,
		Flags:  api.SlowFlags(30*time.Second, mqttVhostFlag(), search(), previewFlag(), consent.YesFlag()),
		Action: cmdline.WithArgument("a topic or a filter", retainedDelete),
	})
}

// optionalNameAction is like nameAction, but passes "" if there is no argument.
func optionalNameAction(what string, f func(context.Context, *cli.Context, *api.Client, string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.Args().Present() {
			return nameAction(what, f)(c)
		}
		return api.With(c, func(ctx context.Context, a *api.Client) error { return f(ctx, c, a, "") })
	}
}

func retainedList(ctx context.Context, c *cli.Context, a *api.Client, filter string) error {
	query := url.Values{"filter": {filter}, "search": {c.String("search")}}
	list, err := fetchPage[apitypes.MQTTMessage](ctx, c, a, mqttPath(c, "retained"), query)
	if err != nil {
		return err
	}
	return list.print(c, "no retained messages", []string{"TOPIC", "QOS", "BYTES", "VALUE"}, func(m apitypes.MQTTMessage) []string {
		return []string{ui.PrintableName(m.Topic), fmt.Sprint(m.QoS), ui.Thousands(m.Bytes), mqttExcerpt(&m)}
	})
}

func retainedTree(ctx context.Context, c *cli.Context, a *api.Client, under string) error {
	if under != "" && !strings.HasSuffix(under, "/") {
		under += "/"
	}
	query := url.Values{"under": {under}, "search": {c.String("search")}}
	list, err := fetchPage[apitypes.MQTTBranch](ctx, c, a, mqttPath(c, "retained")+"/tree", query)
	if err != nil {
		return err
	}
	return list.print(c, "no retained messages", []string{"TOPIC", "BELOW", "VALUE"}, func(b apitypes.MQTTBranch) []string {
		if b.Message == nil {
			return []string{ui.PrintableName(b.Topic + "/"), ui.Thousands(b.Below), "-"}
		}
		return []string{ui.PrintableName(b.Message.Topic), ui.Thousands(b.Below), mqttExcerpt(b.Message)}
	})
}

func retainedShow(ctx context.Context, c *cli.Context, a *api.Client, topic string) error {
	var m apitypes.MQTTMessage
	if err := a.Get(ctx, mqttPath(c, "retained")+"/message?topic="+url.QueryEscape(topic), &m); err != nil {
		return exit.IfNotFound(err, "see "+ui.CommandLine("retained list", c.String("vhost"), nil), "there is no retained message %q in vhost %q", topic, c.String("vhost"))
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, m)
	}
	p := &ui.Lines{W: c.App.Writer}
	printMQTTMessage(p, &m)
	return p.Err
}

func retainedDelete(c *cli.Context, filter string) error {
	query, err := selectingQuery(c, map[string]string{"search": "search"})
	if err != nil {
		return err
	}
	query.Set("filter", filter)
	d := mqttDeletion{c: c, kind: "retained", noun: "retained message", whySpared: "that you may not write"}
	switch err := d.fetchPreview(query); {
	case err != nil:
		return err
	case len(d.Targets) == 0 && d.Spared > 0:
		return exit.Errorf(exit.Refused, "", "you may write none of the topics that match %q", filter)
	case len(d.Targets) == 0 && !strings.ContainsAny(filter, "+#"):
		return exit.Errorf(exit.NotFound, "see "+ui.CommandLine("retained list", c.String("vhost"), nil), "there is no retained message %q in vhost %q", filter, c.String("vhost"))
	}
	return d.run()
}

func printMQTTMessage(p *ui.Lines, m *apitypes.MQTTMessage) {
	p.Line("Topic        %s", ui.PrintableName(m.Topic))
	p.Line("QoS          %d", m.QoS)
	p.Line("Retain       %t", m.Retain)
	if m.Expires != 0 {
		p.Line("Expires      %s", time.UnixMilli(m.Expires).Format(time.RFC3339))
	}
	for _, property := range m.Properties {
		p.Line("Property     %s: %s", ui.PrintableName(property[0]), ui.PrintableName(property[1]))
	}
	p.Line("Value        %s", mqttValue(m))
}

// mqttValue returns a payload in a form that is safe to print.
func mqttValue(m *apitypes.MQTTMessage) string {
	if m.Encoding == "base64" {
		return "(base64) " + ui.VisibleCell(m.Payload)
	}
	return ui.VisibleCell(m.Payload)
}

// mqttExcerpt is like mqttValue, for a list.
func mqttExcerpt(m *apitypes.MQTTMessage) string {
	const width = 60
	value := []rune(mqttValue(m))
	if len(value) > width || m.Truncated {
		return string(value[:min(len(value), width)]) + "…"
	}
	return string(value)
}
