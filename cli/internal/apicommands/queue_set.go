package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

func queueVhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the queue's `VHOST`"}
}

// QueueSetCommand returns the command "queue set".
func QueueSetCommand() *cli.Command {
	return &cli.Command{
		Name: "set", Usage: "override a queue's settings while it runs", ArgsUsage: "QUEUE",
		Description: `An override wins over the queue's arguments and all policies. The queue keeps its
other overrides, and programs go on declaring it with their old arguments.

Examples:
   mirrormq queue set orders --max-length 50000 --dead-letter dlx
   mirrormq queue set orders --off ttl
   mirrormq queue set orders --unset max-length`,
		Flags: api.Flags(append([]cli.Flag{
			queueVhostFlag(), consent.YesFlag(),
			&cli.StringSliceFlag{Name: "off", Usage: "turn the `SETTING` off, whatever arguments and policies say; repeatable"},
			&cli.StringSliceFlag{Name: "unset", Usage: "remove the override of `SETTING`; repeatable"},
		}, argflags.Override.Flags()...)...),
		Action: cmdline.WithArgument("a queue", setQueue),
	}
}

func setQueue(c *cli.Context, name string) error {
	change, err := wantedOverrides(c)
	if err != nil {
		return err
	}
	if err := consent.Before(c, http.MethodPatch, api.QueuePath(cmp.Or(c.String("vhost"), "/"), name)+"/overrides", change); err != nil {
		return err
	}
	return api.With(c, func(ctx context.Context, a *api.Client) error {
		q, err := changeQueue(ctx, c, a, name, http.MethodPatch, "/overrides", change)
		if err != nil {
			return err
		}
		warnOfIdleOverrides(ctx, c, a, q, change)
		overrides := "no overrides"
		if table, _ := argflags.ParseObject(string(q.Overrides)); len(table) > 0 {
			overrides = "the overrides " + ui.ShellLine(argflags.OverrideWords(table))
		}
		return ui.Report(c, q, "queue %q has %s", name, overrides)
	})
}

// warnOfIdleOverrides names the new overrides that the broker accepts, but that can't do what the operator expects.
func warnOfIdleOverrides(ctx context.Context, c *cli.Context, a *api.Client, q *changedQueue, change json.RawMessage) {
	changed, _ := argflags.ParseObject(string(change))
	if _, changesTTL := changed["message-ttl"]; changesTTL {
		ui.Say(c, "note: messages that already wait keep their former TTL")
	}
	isSet := func(key string) bool { return changed[key] != nil && q.inForce(key) != "" }
	for _, setting := range catalogue.All() {
		if setting.Needs == "" || !isSet(setting.PolicyKey) || changed[setting.PolicyKey] == "disabled" {
			continue
		}
		if needed := catalogue.Named(setting.Needs); q.inForce(needed.PolicyKey) == "" {
			ui.Say(c, "warning: --%s has no effect without --%s", setting.Flag, needed.Flag)
		}
	}
	if isSet("ack-quorum") && q.InMemory {
		ui.Say(c, "warning: --ack-quorum has no effect, because the queue is in one broker's memory")
	}
	if exchange, _ := changed["dead-letter-exchange"].(string); exchange != "" {
		if err := a.Get(ctx, "exchanges/"+url.PathEscape(q.Vhost)+"/"+url.PathEscape(exchange), &struct{}{}); exit.IsNotFound(err) {
			ui.Say(c, "warning: there is no exchange %q, so the queue's dead letters reach no queue", exchange)
		}
	}
}

// wantedOverrides reads the flags of "queue set".
func wantedOverrides(c *cli.Context) (json.RawMessage, error) {
	change, err := argflags.Override.Read(c)
	if err != nil {
		return nil, err
	}
	for _, by := range []struct {
		flag  string
		value any
	}{{"off", false}, {"unset", nil}} {
		for _, name := range c.StringSlice(by.flag) {
			key := overrideKey(name)
			if key == "" {
				return nil, exit.Usagef("--%s %s: want the name of a setting's flag, such as ttl or max-length", by.flag, name)
			}
			if _, isRepeated := change[key]; isRepeated {
				return nil, exit.Usagef("--%s %s: the command line names this setting twice", by.flag, name)
			}
			change[key] = by.value
		}
	}
	if len(change) == 0 {
		return nil, exit.Usagef("name at least one setting, such as --max-length 10000 or --unset ttl")
	}
	return argflags.PolicyJSON(change)
}

// overrideKey returns the key of the setting that has this flag, key or argument. It returns "" if there is none.
func overrideKey(name string) string {
	for _, a := range catalogue.All() {
		if a.Override && name != "" && (name == a.Flag || name == a.PolicyKey || name == a.Name) {
			return a.PolicyKey
		}
	}
	return ""
}

// QueuePauseCommand returns the command "queue pause".
func QueuePauseCommand() *cli.Command {
	return &cli.Command{
		Name: "pause", Usage: "stop a queue's deliveries; publishes go on", ArgsUsage: "QUEUE",
		Description: `Consumers stay connected, and can acknowledge what they hold. TTLs and length
limits go on removing messages.`,
		Flags: api.Flags(queueVhostFlag()),
		Action: nameAction("a queue", func(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
			q, err := changeQueue(ctx, c, a, name, http.MethodPut, "/pause", nil)
			if err != nil {
				return err
			}
			for _, key := range []string{"message-ttl", "max-length", "max-length-bytes"} {
				if value := q.inForce(key); value != "" {
					ui.Say(c, "warning: %s %s still applies; to lift it: %s", key, value,
						ui.CommandLine("queue set", q.Vhost, []string{name}, "--off", key))
				}
			}
			if q.InMemory {
				ui.Say(c, "warning: the queue is in one broker's memory, so its messages and its pause end when that broker stops")
			}
			return ui.Report(c, q, "queue %q is paused", name)
		}),
	}
}

// QueueResumeCommand returns the command "queue resume".
func QueueResumeCommand() *cli.Command {
	return &cli.Command{
		Name: "resume", Usage: "let a paused queue deliver again", ArgsUsage: "QUEUE",
		Flags: api.Flags(queueVhostFlag()),
		Action: nameAction("a queue", func(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
			q, err := changeQueue(ctx, c, a, name, http.MethodDelete, "/pause", nil)
			if err != nil {
				return err
			}
			return ui.Report(c, q, "queue %q delivers again", name)
		}),
	}
}

// changedQueue is the result of the commands above.
type changedQueue struct {
	Name      string                  `json:"name"`
	Vhost     string                  `json:"vhost"`
	Paused    bool                    `json:"paused"`
	InMemory  bool                    `json:"in_memory,omitempty"`
	Overrides json.RawMessage         `json:"overrides,omitempty"`
	InForce   map[string]shownSetting `json:"settings_in_force"`
}

// inForce returns a setting's value as JSON, or "" if it is not set or is turned off.
func (q *changedQueue) inForce(key string) string {
	if value := string(q.InForce[key].Value); value != "null" {
		return value
	}
	return ""
}

// changeQueue sends a request to a path below the queue's, and returns the queue as it is afterwards.
func changeQueue(ctx context.Context, c *cli.Context, a *api.Client, name, method, below string, body any) (*changedQueue, error) {
	if name == "" {
		return nil, exit.Usagef("the queue's name is empty")
	}
	vhost := cmp.Or(c.String("vhost"), "/")
	path, q := api.QueuePath(vhost, name), &changedQueue{}
	failure := a.Do(ctx, method, path+below, body, nil)
	if failure != nil && !exit.IsNotFound(failure) {
		return nil, failure
	}
	if err := a.Get(ctx, path, q); err != nil {
		return nil, queueNotFound(vhost, name, err)
	}
	if failure != nil {
		return nil, exit.Errorf(exit.Refused, "this needs MirrorMQ 0.8.0 or later", "%s can't change a running queue", a.Host())
	}
	return q, nil
}

func queueNotFound(vhost, name string, err error) error {
	hint := cmp.Or(ui.BlanksAround(name, vhost), "see mirrormq queue list")
	return exit.IfNotFound(err, hint, "there is no queue %q in vhost %q", name, vhost)
}
