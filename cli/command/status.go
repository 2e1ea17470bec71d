package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/bytesize"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show the state of a broker and its cluster: alarms, messages, log, groups, leaders",
		Description: `Shows the cluster as seen by the first broker of --api that responds. Only a group's
leader knows the state of its mirrors. Rates, connections, channels and consumers
are totals over the whole cluster. Exit code 1 means that the broker is up but no
longer works (a disk failed).

On a terminal, --watch shows as much as fits, most important first, and lists the
fullest queues.

Examples:
   mirrormq status
   mirrormq status --watch --api http://127.0.0.1:15672,http://127.0.0.1:15673
   mirrormq status --api http://admin:secret@10.0.0.7:15672 --json`,
		Flags: apiFlags(
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every second, until interrupted"},
			&cli.IntFlag{Name: "promotions", Value: 5, Usage: "show the newest `N` changes of leaders"},
		),
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 {
				return usage("unexpected argument %q", c.Args().First())
			}
			if c.Bool("watch") {
				return watchStatus(c)
			}
			return withAPI(c, func(ctx context.Context, a *api) error { return status(ctx, c, a, c.App.Writer) })
		},
	}
}

// statusAnswer is the output of status --json. It holds the API's responses unchanged.
type statusAnswer struct {
	Overview json.RawMessage `json:"overview"`
	Nodes    json.RawMessage `json:"nodes"`
	Cluster  json.RawMessage `json:"cluster,omitempty"` // empty for RabbitMQ
}

// seen is a broker's view of itself and its cluster.
type seen struct {
	raw      statusAnswer
	overview httpapi.Overview
	nodes    []httpapi.Node
	cluster  *httpapi.Cluster // nil for RabbitMQ
}

// look fetches a broker's view. Unless bare is set, it includes the progress of new copies.
func look(ctx context.Context, a *api, bare bool) (*seen, error) {
	v := &seen{}
	if err := a.get(ctx, "overview", &v.raw.Overview); err != nil {
		return nil, err
	}
	if err := a.get(ctx, "nodes", &v.raw.Nodes); err != nil {
		return nil, err
	}
	if err := a.get(ctx, "cluster", &v.raw.Cluster); err != nil && !isMissing(err) {
		return nil, err
	}
	if err := errors.Join(decode(v.raw.Overview, &v.overview), decode(v.raw.Nodes, &v.nodes)); err != nil {
		return nil, err
	}
	if len(v.raw.Cluster) > 0 {
		v.cluster = &httpapi.Cluster{}
		if err := decode(v.raw.Cluster, v.cluster); err != nil {
			return nil, err
		}
	}
	if !bare && v.cluster != nil && v.cluster.MovesLeft > 0 { // Only a group's leader knows the progress of a new copy.
		if whole := new(httpapi.Cluster); a.get(ctx, "cluster?mirrors=true", whole) == nil {
			v.cluster = whole
		}
	}
	return v, nil
}

// uncounted returns the running brokers whose clients the overview omits, because they didn't
// answer the queried broker.
func (v *seen) uncounted() []string {
	if v.cluster == nil || len(v.overview.Brokers) == 0 {
		return nil
	}
	return brokersWhere(v.cluster, func(b *httpapi.Broker) bool { return b.Running && !slices.Contains(v.overview.Brokers, b.Name) })
}

// failed returns an error if the queried broker no longer works.
func (v *seen) failed() error {
	for i := range v.nodes {
		if v.nodes[i].Name == v.overview.Node && !v.nodes[i].Running {
			return fail(exitFailure, "its log says why; repair the disk and start it again", "broker %s no longer works", v.nodes[i].Name)
		}
	}
	return nil
}

// status fetches a broker's status and prints it to w.
func status(ctx context.Context, c *cli.Context, a *api, w io.Writer) error {
	v, err := look(ctx, a, c.Bool("json"))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(w, v.raw)
	} else if err = printStatus(w, &v.overview, v.uncounted(), v.nodes, v.cluster == nil); err == nil && v.cluster != nil {
		err = printCluster(w, v.cluster, v.nodes, time.Now(), c.Int("promotions"))
	}
	if err != nil {
		return err
	}
	return v.failed()
}

// printStatus prints the queried broker, and any other broker whose details are known. missing
// lists the brokers whose clients o does not count.
func printStatus(w io.Writer, o *httpapi.Overview, missing []string, nodes []httpapi.Node, groups bool) error {
	s := styleOf(w)
	p := &lines{w: w}
	p.line("%s", s.bold(o.ProductName+" "+o.ProductVersion))
	p.line("Messages     %s ready, %s unacknowledged", thousands(o.QueueTotals.Ready), thousands(o.QueueTotals.Unacked))
	p.line("Rates        %s", ratesText(&o.MessageStats))
	p.line("Objects      %s, %s, %s, %s, %s", plural(o.ObjectTotals.Connections, "connection"), plural(o.ObjectTotals.Channels, "channel"),
		plural(o.ObjectTotals.Consumers, "consumer"), plural(o.ObjectTotals.Queues, "queue"), plural(o.ObjectTotals.Exchanges, "exchange"))
	if len(missing) > 0 {
		p.line("             without the clients of %s: no answer", strings.Join(missing, ", "))
	}
	if o.Listeners != nil { // Only users with monitoring rights see the listeners.
		for _, l := range *o.Listeners {
			if l.Node != "" && l.Node != o.Node {
				continue
			}
			p.line("Listening    %s on %s:%d", l.Protocol, l.Address, l.Port)
		}
	}
	for i := range nodes {
		n := &nodes[i]
		if n.Name != o.Node && n.MemoryLimit == 0 {
			continue
		}
		state := "running for " + (time.Duration(n.Uptime) * time.Millisecond).Round(time.Second).String()
		if !n.Running {
			state = s.alarm("NOT WORKING")
		}
		p.line("")
		p.line("%s  %s", s.bold("Broker "+n.Name), state)
		p.line("Memory       %s used, publishers are blocked at %s%s", bytesize.Format(n.MemoryUsed), bytesize.Format(n.MemoryLimit), alarmIf(s, n.MemoryAlarm))
		p.line("Disk         %s free, publishers are blocked at %s%s", bytesize.Format(n.DiskFree), bytesize.Format(n.DiskFreeLimit), alarmIf(s, n.DiskAlarm))
		if n.Log != nil {
			p.line("Log          %s on disk, %s live, %s, %s", bytesize.Format(n.Log.DiskBytes), bytesize.Format(n.Log.LiveBytes),
				plural(n.Log.Segments, "segment"), plural(n.Log.Fsyncs, "fsync"))
		}
		if len(n.Groups) == 0 || !groups {
			continue
		}
		p.line("")
		var rows [][]string
		for _, g := range n.Groups {
			rows = append(rows, []string{
				fmt.Sprint(g.ID), g.Role, g.Leader, fmt.Sprint(g.Term), fmt.Sprint(g.Commit), fmt.Sprint(g.Applied), fmt.Sprint(g.Last),
			})
		}
		p.table([]string{"GROUP", "ROLE", "LEADER", "TERM", "COMMIT", "APPLIED", "LAST"}, rows)
	}
	return p.err
}

func ratesText(m *httpapi.MessageStats) string {
	if !m.Publish.Rate.Known() {
		return "unknown: a broker does not answer"
	}
	return fmt.Sprintf("publish %.0f/s, confirm %.0f/s, deliver %.0f/s, ack %.0f/s", m.Publish.Rate, m.Confirm.Rate, m.DeliverGet.Rate, m.Ack.Rate)
}

func alarmIf(s style, raised bool) string {
	if !raised {
		return ""
	}
	return "  " + s.alarm("ALARM: publishers are blocked")
}

// lines prints lines and keeps the first error.
type lines struct {
	w   io.Writer
	err error
}

func (l *lines) line(format string, args ...any) {
	if l.err == nil {
		_, l.err = fmt.Fprintf(l.w, format+"\n", args...)
	}
}

func (l *lines) table(header []string, rows [][]string) {
	if l.err == nil {
		l.err = table(l.w, header, rows)
	}
}
