package apicommands

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// StatusCommand returns the command "status".
func StatusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show the state of the cluster: alarms, messages, leaders",
		Description: `Shows the cluster as seen by the first broker of --url that responds. Only a group's
leader knows the state of its mirrors. Rates, connections, channels and consumers
are totals over the whole cluster. Exit code 1 means that the broker is up but no
longer works (a disk failed).

On a terminal, --watch shows as much as fits, most important first, and lists the
fullest queues.

Examples:
   mirrormq status
   mirrormq status --watch --url 10.0.0.7,10.0.0.8
   mirrormq status --url admin:secret@10.0.0.7 --json`,
		Flags: api.Flags(
			&cli.BoolFlag{Name: "watch", Aliases: []string{"w"}, Usage: "refresh every second, until interrupted"},
			&cli.IntFlag{Name: "promotions", Value: 5, Usage: "show the newest `N` changes of leaders"},
		),
		Action: func(c *cli.Context) error {
			if err := cmdline.Excludes(c, "promotions", "json", "watch"); err != nil {
				return err
			}
			if c.Bool("watch") {
				return watchStatus(c)
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return status(ctx, c, a, c.App.Writer) })
		},
	}
}

// statusAnswer is the output of status --json. It holds the API's responses unchanged.
type statusAnswer struct {
	Overview json.RawMessage `json:"overview"`
	Nodes    json.RawMessage `json:"nodes"`
	Cluster  json.RawMessage `json:"cluster,omitempty"` // empty for RabbitMQ
	// MQTT is nil unless the cluster has sessions or retained messages.
	MQTT *apitypes.MQTTUsage `json:"mqtt,omitempty"`
	// LinksDown lists the shovels, federation links and moves that are down.
	LinksDown []apitypes.Link `json:"links_down,omitempty"`
	// WaitsForRoom is nil unless some queues keep messages for which other queues have no room.
	WaitsForRoom *apitypes.Attention `json:"waits_for_room,omitempty"`
	// NotMirrored is nil unless some queues are in one broker's memory, although new ones would be replicated.
	NotMirrored *apitypes.Attention `json:"not_mirrored,omitempty"`
	// Paused is nil unless an operator has paused some queues.
	Paused *apitypes.Attention `json:"paused,omitempty"`
	// NotReady says why a broker that has no cluster yet waits, and how to go on.
	NotReady string `json:"not_ready,omitempty"`
}

// statusView is a broker's view of itself and its cluster.
type statusView struct {
	raw      statusAnswer
	overview apitypes.Overview
	nodes    []apitypes.Node
	cluster  *apitypes.Cluster // nil for RabbitMQ
}

// fetchStatus fetches a broker's view. Unless the argument bare is true, the view also shows how far
// new replicas of groups have caught up.
func fetchStatus(ctx context.Context, a *api.Client, bare bool) (*statusView, error) {
	v := &statusView{}
	if err := a.Get(ctx, "overview", &v.raw.Overview); err != nil {
		return nil, err
	}
	if err := a.Get(ctx, "nodes", &v.raw.Nodes); err != nil {
		return nil, err
	}
	if err := a.Get(ctx, "cluster", &v.raw.Cluster); err != nil && !exit.IsNotFound(err) {
		return nil, err
	}
	if err := errors.Join(api.Decode(v.raw.Overview, &v.overview), api.Decode(v.raw.Nodes, &v.nodes)); err != nil {
		return nil, err
	}
	if len(v.raw.Cluster) > 0 {
		v.cluster = &apitypes.Cluster{}
		if err := api.Decode(v.raw.Cluster, v.cluster); err != nil {
			return nil, err
		}
	}
	if v.cluster != nil && v.cluster.FormatLevel == 0 { // The level is the first thing that a new cluster stores.
		v.raw.NotReady = whyNotReady(ctx, a)
	}
	v.raw.MQTT = fetchMQTT(ctx, a)
	v.raw.LinksDown = fetchDownLinks(ctx, a)
	findings := fetchFindings(ctx, a)
	v.raw.WaitsForRoom = findingFor(findings, apitypes.ReasonWaitsForRoom)
	v.raw.NotMirrored = findingFor(findings, apitypes.ReasonNotMirrored)
	v.raw.Paused = findingFor(findings, apitypes.ReasonPaused)
	if !bare && v.cluster != nil && v.cluster.RebalancesLeft > 0 { // Only a group's leader knows the progress of a new replica.
		if whole := new(apitypes.Cluster); a.Get(ctx, "cluster?mirrors=true", whole) == nil {
			v.cluster = whole
		}
	}
	return v, nil
}

// whyNotReady returns the reason that the broker's readiness check gives, or "".
func whyNotReady(ctx context.Context, a *api.Client) string {
	if unready, is := errors.AsType[*api.ProbeError](a.Probe(ctx, "/readyz")); is && unready.Status == http.StatusServiceUnavailable {
		return unready.Reason
	}
	return ""
}

// uncounted returns the running brokers that didn't answer the queried broker. The overview does not
// count the clients of those brokers.
func (v *statusView) uncounted() []string {
	if v.cluster == nil || len(v.overview.Brokers) == 0 {
		return nil
	}
	return brokersWhere(v.cluster, func(b *apitypes.Broker) bool { return b.Running && !slices.Contains(v.overview.Brokers, b.Name) })
}

// failed returns an error if the queried broker no longer works.
func (v *statusView) failed() error {
	for i := range v.nodes {
		if v.nodes[i].Name == v.overview.Node && !v.nodes[i].Running {
			return exit.Errorf(exit.Failure, "its log says why; repair the disk and start it again", "broker %s no longer works", v.nodes[i].Name)
		}
	}
	return nil
}

// status fetches a broker's status and prints it to w.
func status(ctx context.Context, c *cli.Context, a *api.Client, w io.Writer) error {
	v, err := fetchStatus(ctx, a, c.Bool("json"))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = ui.PrintJSON(w, v.raw)
	} else if err = printStatus(w, &v.overview, v.uncounted(), v.nodes, v.cluster); err == nil && v.cluster != nil {
		err = printCluster(w, v.cluster, v.nodes, time.Now(), c.Int("promotions"))
	}
	if err == nil && !c.Bool("json") {
		p := &ui.Lines{W: w}
		if v.raw.NotReady != "" {
			p.Line("\nNot ready    %s", ui.StyleOf(w).Alarm(v.raw.NotReady))
		}
		printMQTT(p, ui.StyleOf(w), v.raw.MQTT)
		printDownLinks(p, ui.StyleOf(w), v.raw.LinksDown)
		printFinding(p, ui.StyleOf(w), v.raw.WaitsForRoom)
		printFinding(p, ui.StyleOf(w), v.raw.NotMirrored)
		printFinding(p, ui.StyleOf(w), v.raw.Paused)
		err = p.Err
	}
	if err != nil {
		return err
	}
	return v.failed()
}

// printStatus prints the status of the queried broker, and of any other broker whose details are
// known. It also names the brokers that didn't answer, whose clients the overview does not count.
// The cluster is nil for RabbitMQ.
func printStatus(w io.Writer, o *apitypes.Overview, missing []string, nodes []apitypes.Node, cluster *apitypes.Cluster) error {
	s := ui.StyleOf(w)
	p := &ui.Lines{W: w}
	p.Line("%s", s.Bold(o.ProductName+" "+o.ProductVersion))
	p.Line("Messages     %s", totalsText(&o.QueueTotals))
	p.Line("Rates        %s", ratesText(&o.MessageStats))
	p.Line("Objects      %s, %s, %s, %s, %s", ui.Plural(o.ObjectTotals.Connections, "connection"), ui.Plural(o.ObjectTotals.Channels, "channel"),
		ui.Plural(o.ObjectTotals.Consumers, "consumer"), ui.Plural(o.ObjectTotals.Queues, "queue"), ui.Plural(o.ObjectTotals.Exchanges, "exchange"))
	if len(missing) > 0 {
		p.Line("             without the clients of %s, which did not answer", strings.Join(missing, ", "))
	}
	if o.Listeners != nil { // Only users with monitoring rights see the listeners.
		for _, l := range *o.Listeners {
			if l.Node != "" && l.Node != o.Node {
				continue
			}
			p.Line("Listening    %s on %s:%d", l.Protocol, l.Address, l.Port)
		}
	}
	for i := range nodes {
		n := &nodes[i]
		if n.Name != o.Node && n.MemoryLimit == 0 {
			continue
		}
		state := "running for " + (time.Duration(n.Uptime) * time.Millisecond).Round(time.Second).String()
		if !n.Running {
			state = s.Alarm("NOT WORKING")
		}
		alarm := "  " + s.Alarm(alarmText(cluster, n.Name))
		p.Line("")
		p.Line("%s  %s", s.Bold("Broker "+n.Name), state)
		p.Line("Memory       %s used, publishers are blocked at %s%s", bytesize.Format(n.MemoryUsed), bytesize.Format(n.MemoryLimit), textIf(n.MemoryAlarm, alarm))
		diskAlarm := textIf(n.DiskAlarm, alarm+textIf(n.DiskShortage != "", ", because "+n.DiskShortage))
		p.Line("Disk         %s free, publishers are blocked at %s%s", bytesize.Format(n.DiskFree), bytesize.Format(n.DiskFreeLimit), diskAlarm)
		if n.Log != nil {
			p.Line("Log          %s on disk, %s live, %s, %s", bytesize.Format(n.Log.DiskBytes), bytesize.Format(n.Log.LiveBytes),
				ui.Plural(n.Log.Segments, "segment"), ui.Plural(n.Log.Fsyncs, "fsync"))
		}
		if n.Log != nil && n.Log.StreamBytes > 0 {
			p.Line("Streams      %s on disk", bytesize.Format(n.Log.StreamBytes))
		}
		if n.Log != nil {
			printGaps(p, s, n.Log)
		}
		if len(n.Groups) == 0 || cluster != nil {
			continue
		}
		p.Line("")
		var rows [][]string
		for _, g := range n.Groups {
			rows = append(rows, []string{
				fmt.Sprint(g.ID), g.Role, g.Leader, fmt.Sprint(g.Term), fmt.Sprint(g.Commit), fmt.Sprint(g.Applied), fmt.Sprint(g.Last),
			})
		}
		p.Table([]string{"GROUP", "ROLE", "LEADER", "TERM", "COMMIT", "APPLIED", "LAST"}, rows)
	}
	return p.Err
}

// printGaps prints the messages that a broker has set aside, and the gaps in its streams.
func printGaps(p *ui.Lines, s ui.Style, log *apitypes.Log) {
	for _, loss := range log.SetAside {
		p.Line("             %s", s.Alarm("DAMAGED: "+loss.String()))
	}
	if log.StreamMissing > 0 {
		p.Line("             %s", s.Alarm("DAMAGED: no running replica has "+ui.Plural(log.StreamMissing, "message")))
	}
	for _, gap := range log.StreamGaps {
		p.Line("             %s", gap)
	}
}

func ratesText(m *apitypes.MessageStats) string {
	if !m.Publish.Rate.Known() {
		return "unknown: a broker does not answer"
	}
	return fmt.Sprintf("publish %.0f/s, confirm %.0f/s, deliver %.0f/s, ack %.0f/s", m.Publish.Rate, m.Confirm.Rate, m.DeliverGet.Rate, m.Ack.Rate)
}

// alarmText returns the mark for a resource that the named broker is low on. The cluster may be nil.
func alarmText(cluster *apitypes.Cluster, broker string) string {
	if cluster != nil && sitsOut(brokerNamed(cluster, broker)) {
		return "ALARM: " + ownPublishersBlocked
	}
	return "ALARM: publishers are blocked"
}

func textIf(condition bool, text string) string {
	if !condition {
		return ""
	}
	return text
}
