package apicommands

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// MQTTSessionCommand returns the command "mqtt-session".
func MQTTSessionCommand() *cli.Command {
	away := func() cli.Flag {
		const usage = "select the sessions whose clients have been away for at least this `DURATION`"
		return &cli.DurationFlag{Name: "away", Usage: usage, DefaultText: "none"}
	}
	return noun("mqtt-session", "list and delete the sessions of MQTT clients", &cli.Command{
		Name: "list", Usage: "list MQTT sessions, with or without a connection",
		Description: `Examples:
   mirrormq mqtt-session list
   mirrormq mqtt-session list --away 12h`,
		Flags:  api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"}, away()),
		Action: listAction(mqttSessionList),
	}, &cli.Command{
		Name: "delete", Usage: "delete MQTT sessions with their queues and all their messages", ArgsUsage: "[CLIENT]",
		Description: `Name one client id, or select sessions with --away. A session whose client is connected stays.
A will that still waits for its delay is published.

Examples:
   mirrormq mqtt-session delete sensor-17
   mirrormq mqtt-session delete --away 12h`,
		Flags:  api.SlowFlags(30*time.Second, &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the `VHOST` of the sessions"}, away(), yesFlag()),
		Action: mqttSessionDelete,
	})
}

// mqttSessionsPath returns the path of the sessions that the flags select.
func mqttSessionsPath(c *cli.Context) (string, error) {
	path := "mqtt/sessions"
	if vhost := c.String("vhost"); vhost != "" {
		path += "/" + url.PathEscape(vhost)
	}
	away := c.Duration("away")
	if away < 0 || away%time.Second != 0 {
		return "", exit.Usagef("--away takes whole seconds from 0 on, such as 90s or 12h")
	}
	if c.IsSet("away") {
		path += fmt.Sprint("?away_seconds=", int64(away/time.Second))
	}
	return path, nil
}

func mqttSessionList(ctx context.Context, c *cli.Context, a *api.Client) error {
	path, err := mqttSessionsPath(c)
	if err != nil {
		return err
	}
	list := []apitypes.MQTTSession{}
	if err := a.Get(ctx, path, &list); err != nil {
		return err
	}
	return printList(c, list, "no MQTT sessions", []string{"VHOST", "CLIENT", "BROKER", "AWAY", "EXPIRY", "SUBSCRIPTIONS", "WILL"}, mqttSessionRow)
}

func mqttSessionRow(s apitypes.MQTTSession) []string {
	broker, away, expiry := "-", "-", "never"
	if s.Node != nil {
		broker = ui.PrintableName(*s.Node)
	}
	if s.AwaySeconds != nil {
		away = (time.Duration(*s.AwaySeconds) * time.Second).String()
	}
	if s.ExpirySeconds != nil {
		expiry = (time.Duration(*s.ExpirySeconds) * time.Second).String()
	}
	will := flagWords(flagWord{s.HasWill, "yes"})
	return []string{ui.PrintableName(s.Vhost), ui.PrintableName(s.ClientID), broker, away, expiry, ui.Thousands(s.Subscriptions), will}
}

func mqttSessionDelete(c *cli.Context) error {
	path, err := mqttSessionsPath(c)
	switch {
	case err != nil:
		return err
	case c.String("vhost") == "":
		return exit.Usagef("--vhost is empty")
	case c.IsSet("away") == (c.Args().First() != "") || c.IsSet("away") && c.Args().Present():
		return exit.Usagef("name either one client id, or select sessions with --away")
	case c.IsSet("away"):
		return deleteUnusedMQTTSessions(c, path)
	}
	args, err := cmdline.Positional(c, "a client id")
	if err != nil {
		return err
	}
	client := args[0]
	if err := confirm(c, "the session of %q will be deleted with its waiting messages. Delete it? [y/N] ", client); err != nil {
		return err
	}
	if err := api.Call(c, http.MethodDelete, path+"/"+url.PathEscape(client), nil, nil); err != nil {
		return exit.IfNotFound(err, "see mirrormq mqtt-session list", "there is no MQTT session %q in vhost %q", client, c.String("vhost"))
	}
	return ui.Report(c, apitypes.DeletedMQTTSessions{Deleted: 1}, "the session of %q was deleted with its queues", client)
}

// deleteUnusedMQTTSessions deletes one batch after the other. Each has the whole --timeout.
func deleteUnusedMQTTSessions(c *cli.Context, path string) error {
	const question = "all sessions in vhost %q whose clients have been away for %v will be deleted with their waiting messages. Delete them? [y/N] "
	if err := confirm(c, question, c.String("vhost"), c.Duration("away")); err != nil {
		return err
	}
	var all apitypes.DeletedMQTTSessions
	for more := true; more; {
		var batch apitypes.DeletedMQTTSessions
		if err := api.Call(c, http.MethodDelete, path, nil, &batch); err != nil {
			if all.Deleted > 0 {
				ui.Say(c, "deleted at least %s before this error", ui.Plural(all.Deleted, "session"))
			}
			return exit.IfNotFound(err, "see mirrormq vhost list", "there is no vhost %q", c.String("vhost"))
		}
		all.Deleted += batch.Deleted
		more = batch.Remaining > 0
	}
	return ui.Report(c, all, "deleted %s", ui.Plural(all.Deleted, "MQTT session"))
}
