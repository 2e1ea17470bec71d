package apicommands

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

const traceArgument = "the name of a trace"

// TraceCommand returns the command "trace".
func TraceCommand() *cli.Command {
	recordFor := func() cli.Flag {
		return &cli.DurationFlag{Name: "for", Value: time.Hour, Usage: "record for this `DURATION` from now on"}
	}
	return noun("trace", "see where messages go: follow them live, or record and find them later", traceFollowCommand(), &cli.Command{
		Name: "start", Usage: "record the steps of messages, to find them later", ArgsUsage: "NAME",
		Description: `Without --id, --header and --key, the trace records all messages of the vhost.

Examples:
   mirrormq trace start orders --key 'order.#' --for 30d --keep 7d`,
		Flags: traceFilterFlags(traceBodiesFlag(), recordFor(),
			&cli.BoolFlag{Name: "spans", Usage: "also send the steps to the brokers' OpenTelemetry collector"},
			&cli.DurationFlag{Name: "keep", Value: 48 * time.Hour, Usage: "keep each step for this `DURATION`"},
			&cli.StringFlag{Name: "max-bytes", Value: "1GiB", Usage: "remove the oldest steps above this `SIZE`"}),
		Action: cmdline.WithArgument(traceArgument, startTrace),
	}, traceFindCommand(), &cli.Command{
		Name: "list", Usage: "list traces", Action: listAction(listTraces),
		Flags: api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"}),
	}, &cli.Command{
		Name: "extend", Usage: "change when a running trace ends", ArgsUsage: "NAME", Flags: traceFlags(recordFor()),
		Action: cmdline.WithArgument(traceArgument, func(c *cli.Context, name string) error {
			seconds, err := wholeSeconds(c, "for")
			if err != nil {
				return err
			}
			return changeTrace(c, name, http.MethodPost, "/extend", apitypes.TraceRequest{ForSeconds: seconds})
		}),
	}, &cli.Command{
		Name: "stop", Usage: "stop recording, and keep the steps", ArgsUsage: "NAME", Flags: traceFlags(),
		Action: cmdline.WithArgument(traceArgument, func(c *cli.Context, name string) error {
			return changeTrace(c, name, http.MethodPost, "/stop", nil)
		}),
	}, &cli.Command{
		Name: "delete", Usage: "delete a trace with its steps", ArgsUsage: "NAME", Flags: traceFlags(consent.YesFlag()),
		Action: cmdline.WithArgument(traceArgument, deleteTrace),
	})
}

func traceFlags(more ...cli.Flag) []cli.Flag {
	return api.SlowFlags(time.Minute, append(more, &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the trace's `VHOST`"})...)
}

func traceFilterFlags(more ...cli.Flag) []cli.Flag {
	return traceFlags(append([]cli.Flag{
		&cli.StringFlag{Name: "id", Usage: "only messages with this `ID`: a message id, a correlation id, a W3C trace id, or MQTT's client id or topic"},
		&cli.StringFlag{Name: "header", Usage: "only messages with this header: `NAME[=VALUE]`"},
		&cli.StringFlag{Name: "key", Usage: "only messages whose routing key matches this `PATTERN`, with * and # as in a topic exchange"},
	}, more...)...)
}

func traceBodiesFlag() cli.Flag {
	return &cli.BoolFlag{Name: "bodies", Usage: "also record the first 64 KiB of each body"}
}

func traceFilter(c *cli.Context) apitypes.TraceFilter {
	header, value, _ := strings.Cut(c.String("header"), "=")
	return apitypes.TraceFilter{MessageID: c.String("id"), AnyID: c.String("id") != "", Header: header, Value: value, RoutingKey: c.String("key")}
}

func tracePath(c *cli.Context, name string) string {
	return "message-traces/" + url.PathEscape(c.String("vhost")) + "/" + url.PathEscape(name)
}

// callTrace sends a request about one trace.
func callTrace(c *cli.Context, name, method, suffix string, body, answer any) error {
	err := api.CallPatiently(c, time.Now(), method, tracePath(c, name)+suffix, body, answer)
	if method == http.MethodPut {
		return exit.IfNotFound(err, "see mirrormq vhost list", "can't trace in vhost %q", c.String("vhost"))
	}
	return exit.IfNotFound(err, "see mirrormq trace list", "there is no trace %q in vhost %q", name, c.String("vhost"))
}

func wholeSeconds(c *cli.Context, flag string) (int64, error) {
	if c.Duration(flag) < time.Second {
		return 0, exit.Usagef("--%s must be at least 1s", flag)
	}
	return int64(c.Duration(flag) / time.Second), nil
}

func startTrace(c *cli.Context, name string) error {
	if err := cmdline.NotEmpty(c, "id", "header", "key"); err != nil {
		return err
	}
	size, err := bytesize.Parse(c.String("max-bytes"))
	if err != nil || size <= 0 {
		return exit.Usagef("--max-bytes %q: write a size such as 100MiB", c.String("max-bytes"))
	}
	r := apitypes.TraceRequest{TraceFilter: traceFilter(c), Bodies: c.Bool("bodies"), Spans: c.Bool("spans"), MaxBytes: size}
	if r.ForSeconds, err = wholeSeconds(c, "for"); err != nil {
		return err
	}
	if r.KeepSeconds, err = wholeSeconds(c, "keep"); err != nil {
		return err
	}
	return changeTrace(c, name, http.MethodPut, "", r)
}

// changeTrace sends a change, and prints the trace's new state.
func changeTrace(c *cli.Context, name, method, suffix string, body any) error {
	if err := callTrace(c, name, method, suffix, body, nil); err != nil {
		return err
	}
	var t apitypes.Trace
	if err := callTrace(c, name, http.MethodGet, "", nil, &t); err != nil {
		return err
	}
	return ui.Report(c, t, "trace %q %s, and keeps each step for %s", name, traceState(t), keepTime(t))
}

func deleteTrace(c *cli.Context, name string) error {
	if err := consent.Confirm(c, "the trace %q will be deleted with all its steps. Delete it? [y/N] ", name); err != nil {
		return err
	}
	if err := callTrace(c, name, http.MethodDelete, "", nil, nil); err != nil {
		return err
	}
	return ui.Report(c, map[string]string{"deleted": name}, "trace %q was deleted", name)
}

func traceState(t apitypes.Trace) string {
	if t.Paused {
		return "pauses until the disks have room"
	}
	if t.Running && t.Spans {
		return "sends spans until " + t.Ends.Local().Format(time.DateTime)
	}
	if t.Running {
		return "records until " + t.Ends.Local().Format(time.DateTime)
	}
	return "ended at " + t.Ends.Local().Format(time.DateTime)
}

func keepTime(t apitypes.Trace) string {
	return model.Duration(time.Duration(t.KeepSeconds) * time.Second).String()
}

func listTraces(ctx context.Context, c *cli.Context, a *api.Client) error {
	list := []apitypes.Trace{}
	if err := a.Get(ctx, "message-traces/"+url.PathEscape(c.String("vhost")), &list); err != nil {
		return err
	}
	return printList(c, list, "no traces", []string{"VHOST", "NAME", "MESSAGES", "STATE", "KEEPS", "BODIES", "USER"}, func(t apitypes.Trace) []string {
		var conditions []string
		for _, pair := range [][2]string{{"id", t.MessageID}, {"key", t.RoutingKey}, {"header", t.Header}, {"=", t.Value}} {
			if pair[1] != "" {
				conditions = append(conditions, pair[0], ui.PrintableName(pair[1]))
			}
		}
		return []string{
			ui.PrintableName(t.Vhost), ui.PrintableName(t.Name), cmp.Or(strings.Join(conditions, " "), "all"), traceState(t),
			keepTime(t), flagWords(flagWord{t.Bodies, "yes"}), ui.PrintableName(t.User),
		}
	})
}
