package apicommands

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// MQTTSessionCommand returns the command "mqtt-session".
func MQTTSessionCommand() *cli.Command {
	anyVhost := func() cli.Flag { return &cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"} }
	return noun("mqtt-session", "list and delete the sessions of MQTT clients", &cli.Command{
		Name: "list", Usage: "list MQTT sessions, with or without a connection",
		Description: `Examples:
   mirrormq mqtt-session list --backlog
   mirrormq mqtt-session list --search sensor --away 12h`,
		Flags: api.Flags(sessionFlags(anyVhost(), pageFlag(),
			&cli.BoolFlag{Name: "backlog", Usage: "list the sessions with the most waiting messages first"})...),
		Action: listAction(mqttSessionList),
	}, &cli.Command{
		Name: "top", Usage: "show the users, addresses and stems of client ids with the most sessions",
		Flags: api.Flags(sessionFlags(anyVhost())...), Action: listAction(mqttSessionTop),
	}, &cli.Command{
		Name: "show", Usage: "show a session with its subscriptions, will and queues", ArgsUsage: "CLIENT",
		Flags: api.Flags(mqttVhostFlag()), Action: nameAction("a client id", mqttSessionShow),
	}, &cli.Command{
		Name: "delete", Usage: "delete MQTT sessions with their queues and all their messages", ArgsUsage: "[CLIENT]",
		Description: `Name one client id, or select sessions with flags. The command first shows what it will delete.
A session stays if its client is connected, or has connected since that preview.
A will that still waits for its delay is published.

Examples:
   mirrormq mqtt-session delete sensor-17
   mirrormq mqtt-session delete --address 10.0.0.7 --away 12h --dry-run`,
		Flags:  api.SlowFlags(30*time.Second, sessionFlags(mqttVhostFlag(), previewFlag(), consent.YesFlag())...),
		Action: mqttSessionDelete,
	})
}

// sessionFlags adds the flags that select sessions.
func sessionFlags(others ...cli.Flag) []cli.Flag {
	return append(others,
		&cli.StringFlag{Name: "search", Usage: "select the client ids that contain `TEXT`"},
		&cli.StringFlag{Name: "stem", Usage: "select the client ids with this `STEM`, as \"top\" shows it"},
		&cli.StringFlag{Name: "of-user", Usage: "select the sessions of `USER`"},
		&cli.StringFlag{Name: "address", Usage: "select the sessions whose clients last came from this `IP`"},
		&cli.DurationFlag{Name: "away", Usage: "select the sessions whose clients have been away for at least this `DURATION`", DefaultText: "none"},
	)
}

// sessionQuery returns the parameters for sessionFlags.
func sessionQuery(c *cli.Context) (url.Values, error) {
	query, err := selectingQuery(c, map[string]string{"search": "name", "stem": "stem", "of-user": "user", "address": "address"})
	if err != nil {
		return nil, err
	}
	away := c.Duration("away")
	if away < 0 || away%time.Second != 0 {
		return nil, exit.Usagef("--away takes whole seconds from 0 on, such as 90s or 12h")
	}
	if c.IsSet("away") {
		query.Set("away_seconds", fmt.Sprint(int64(away/time.Second)))
	}
	return query, nil
}

const incompleteSession = "warning: a broker has not answered, so the counts with a ? may be too low"

func mqttSessionList(ctx context.Context, c *cli.Context, a *api.Client) error {
	query, err := sessionQuery(c)
	if err != nil {
		return err
	}
	if c.Bool("backlog") {
		query.Set("sort", "messages")
		query.Set("sort_reverse", "true")
	}
	list, err := fetchPage[apitypes.MQTTSession](ctx, c, a, mqttPath(c, "sessions"), query)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(list.Items, func(s apitypes.MQTTSession) bool { return s.Incomplete }) {
		ui.Say(c, incompleteSession)
	}
	return list.print(c, "no MQTT sessions", mqttSessionHeader(), mqttSessionRow)
}

func mqttSessionHeader() []string {
	return []string{"VHOST", "CLIENT", "USER", "BROKER", "AWAY", "EXPIRY", "FILTERS", "MESSAGES", "WILL"}
}

func mqttSessionRow(s apitypes.MQTTSession) []string {
	broker, away, expiry, doubt := "-", "-", "never", ""
	if s.Node != nil {
		broker = ui.PrintableName(*s.Node)
	}
	if s.AwaySeconds != nil {
		away = (time.Duration(*s.AwaySeconds) * time.Second).String()
	}
	if s.ExpirySeconds != nil {
		expiry = (time.Duration(*s.ExpirySeconds) * time.Second).String()
	}
	if s.Incomplete {
		doubt = "?"
	}
	return []string{
		ui.PrintableName(s.Vhost), ui.PrintableName(s.ClientID), ui.PrintableName(s.User), broker, away, expiry,
		ui.Thousands(s.Subscriptions) + doubt, ui.Thousands(s.Messages) + doubt, flagWords(flagWord{s.HasWill, "yes"}),
	}
}

func mqttSessionTop(ctx context.Context, c *cli.Context, a *api.Client) error {
	query, err := sessionQuery(c)
	if err != nil {
		return err
	}
	var top apitypes.MQTTOrigins
	if err := a.Get(ctx, mqttPath(c, "origins")+"?"+query.Encode(), &top); err != nil {
		return explainMQTTNotFound(c, err)
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, top)
	}
	var rows [][]string
	add := func(kind string, origins []apitypes.MQTTOrigin) {
		for _, o := range origins {
			rows = append(rows, []string{kind, ui.PrintableName(o.Name), ui.Thousands(o.Sessions), ui.Thousands(o.Away)})
		}
	}
	add("user", top.Users)
	add("address", top.Addresses)
	add("stem", top.Stems)
	return printList(c, rows, "no MQTT sessions", []string{"BY", "NAME", "SESSIONS", "AWAY"}, slices.Clone)
}

func noSuchSession(c *cli.Context, client string) error {
	return exit.Errorf(exit.NotFound, "see mirrormq mqtt-session list", "there is no MQTT session %q in vhost %q", client, c.String("vhost"))
}

func mqttSessionShow(ctx context.Context, c *cli.Context, a *api.Client, client string) error {
	var s apitypes.MQTTSessionDetails
	err := a.Get(ctx, mqttPath(c, "sessions")+"/"+url.PathEscape(client), &s)
	switch {
	case exit.IsNotFound(err):
		return noSuchSession(c, client)
	case err != nil:
		return err
	case c.Bool("json"):
		return ui.PrintJSON(c.App.Writer, s)
	case s.Incomplete:
		ui.Say(c, incompleteSession)
	}
	p := &ui.Lines{W: c.App.Writer}
	p.Table(mqttSessionHeader(), [][]string{mqttSessionRow(s.MQTTSession)})
	p.Line("")
	p.Line("Address      %s", ui.PrintableName(s.Address))
	if s.Connection != "" {
		p.Line("Connection   %s", ui.PrintableName(s.Connection))
	}
	for _, f := range s.Filters {
		p.Line("Filter       %s at QoS %d", ui.PrintableName(f.Filter), f.QoS)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Queues)) {
		p.Line("Queue        %s with %s", ui.PrintableName(name), ui.Plural(s.Queues[name], "message"))
	}
	if s.Will != nil {
		p.Line("\nThe will has a delay of %v:", time.Duration(s.WillDelaySeconds)*time.Second)
		printMQTTMessage(p, s.Will)
	}
	if len(s.Filters) < s.Subscriptions || (s.HasWill && s.Will == nil) {
		p.Line("\nTopics that you may not read are hidden.")
	}
	return p.Err
}

func mqttSessionDelete(c *cli.Context) error {
	query, err := sessionQuery(c)
	if err != nil {
		return err
	}
	isNamed := c.Args().Present()
	if isNamed == (len(query) > 0) {
		return exit.Usagef("name either one client id, or select sessions with flags such as --away")
	}
	if isNamed {
		query["client_id"], err = cmdline.Positional(c, "a client id")
		if err != nil {
			return err
		}
	}
	d := mqttDeletion{c: c, kind: "sessions", noun: "MQTT session", whySpared: "in use"}
	switch err := d.fetchPreview(query); {
	case err != nil:
		return err
	case isNamed && d.Spared > 0:
		return exit.Errorf(exit.Refused, "close its connection first", "the session of client %q is in use", query.Get("client_id"))
	case isNamed && len(d.Targets) == 0:
		return noSuchSession(c, query.Get("client_id"))
	}
	return d.run()
}
