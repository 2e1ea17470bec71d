package apicommands

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// maxWatchedQueues is how many queues are fetched. The queues with the most messages come first.
const maxWatchedQueues = 100

// maxWatchedLinks limits how many down links status --watch lists, one per line.
const maxWatchedLinks = 3

// watchedStatus holds the data that status --watch shows.
type watchedStatus struct {
	*statusView
	at         time.Time
	queues     []apitypes.Queue // sorted by number of messages, highest first
	queueCount int
}

// watch fetches the data for one picture, which is one full screen of status --watch.
func watch(ctx context.Context, a *api.Client) (*watchedStatus, error) {
	v, err := fetchStatus(ctx, a, false)
	if err != nil {
		return nil, err
	}
	var page struct {
		Items []apitypes.Queue `json:"items"`
		Total int              `json:"total_count"`
	}
	// Ignore errors: the status is still useful to a user who may not list queues.
	_ = a.Get(ctx, fmt.Sprintf("queues?page=1&page_size=%d&sort=messages&sort_reverse=true"+
		"&columns=vhost,name,node,state,messages,messages_ready,messages_unacknowledged,consumers,counts_unknown,message_stats", maxWatchedQueues), &page)
	base.SortStable(page.Items, func(a, b apitypes.Queue) int { return cmp.Compare(b.Messages, a.Messages) })
	return &watchedStatus{v, time.Now(), page.Items, page.Total}, nil
}

// blocks returns the parts of the picture, most important first.
func (v *watchedStatus) blocks() []block {
	blocks := []block{{lines: append(v.alarms(), v.totals()...)}}
	if v.cluster != nil {
		blocks = append(blocks, brokersBlock(v.cluster, v.at), groupsBlock(v.cluster.Groups))
	}
	blocks = append(blocks, v.queuesBlock())
	if v.cluster != nil {
		blocks = append(blocks, promotionsBlock(v.cluster, v.at))
	}
	return blocks
}

// alarms returns a line for each problem that needs attention.
func (v *watchedStatus) alarms() []pictureLine {
	var out []pictureLine
	alarm := func(format string, args ...any) {
		out = append(out, pictureLine{fmt.Sprintf(format, args...), ui.AlarmMark})
	}
	if err := v.failed(); err != nil {
		alarm("%v: its log says why", err)
	}
	if v.cluster == nil {
		for i := range v.nodes {
			if n := &v.nodes[i]; n.MemoryAlarm || n.DiskAlarm {
				alarm("ALARM at %s: publishers are blocked", n.Name)
			}
		}
		return out
	}
	if !hasMajority(v.cluster) {
		alarm("No majority can be reached from here: nothing is confirmed")
	}
	if v.raw.NotReady != "" {
		alarm("Not ready: %s", v.raw.NotReady)
	}
	if v.cluster.Paused {
		alarm("%s", pausedText(v.cluster))
	}
	for _, line := range describeHealth(v.cluster) {
		alarm("%s", line)
	}
	for _, b := range v.cluster.Brokers {
		if b.Running && b.Alarm != "" {
			alarm("ALARM at %s: %s, %s", b.Name, b.Alarm, effectOfAlarm(&b))
		}
	}
	if n := v.cluster.PromotionsUnclean; n > 0 {
		alarm("%s unclean: confirmed messages may be lost", ui.Plural(n, "promotion"))
	}
	for _, b := range v.cluster.Standbys {
		if b.Lags(apitypes.AlarmingLag) {
			alarm("The standby %s", describeStandby(&b))
		}
	}
	for _, risk := range v.cluster.ZoneRisks {
		alarm("%s", describeZoneRisk(risk))
	}
	for _, line := range describeMQTTLimits(v.raw.MQTT) {
		alarm("%s", line)
	}
	for _, finding := range []*apitypes.Attention{v.raw.WaitsForRoom, v.raw.NotMirrored, v.raw.Paused} {
		for _, line := range describeQueues(finding, maxWatchedLinks) {
			alarm("%s", line)
		}
	}
	for _, line := range describeDown(v.raw.LinksDown, maxWatchedLinks) {
		alarm("%s", line)
	}
	return out
}

// totals returns the title and the cluster-wide counts.
func (v *watchedStatus) totals() []pictureLine {
	o := &v.overview
	title := o.ProductName + " " + o.ProductVersion
	if o.Node != "" {
		title += " at " + o.Node
	}
	out := []pictureLine{{title + ", " + v.at.Format(time.TimeOnly), ui.BoldMark}}
	add := func(format string, args ...any) {
		out = append(out, pictureLine{text: fmt.Sprintf(format, args...)})
	}
	add("Messages  %s", totalsText(&o.QueueTotals))
	add("Rates     %s", ratesText(&o.MessageStats))
	if v.cluster != nil {
		if changes := describeChanges(v.cluster); changes != "" {
			add("Changing  %s", changes)
		}
		for _, line := range describeCopying(v.nodes) {
			add("Copying   %s", line)
		}
		for _, line := range waits(v.cluster) {
			add("Waiting   %s", line)
		}
		if advice := capacityAdvice(v.cluster); advice != "" {
			add("Capacity  %s", advice)
		}
	}
	clients := ui.Plural(o.ObjectTotals.Connections, "connection") + ", " + ui.Plural(o.ObjectTotals.Consumers, "consumer")
	if missing := v.uncounted(); len(missing) > 0 {
		clients += "; without " + strings.Join(missing, ", ") + ": no answer"
	}
	add("Clients   %s", clients)
	for i := range v.nodes {
		if n := &v.nodes[i]; n.Name == o.Node {
			add("%s  memory %s of %s, disk %s free of %s that it needs", n.Name,
				bytesize.Format(n.MemoryUsed), bytesize.Format(n.MemoryLimit), bytesize.Format(n.DiskFree), bytesize.Format(n.DiskFreeLimit))
		}
	}
	return out
}

func brokersBlock(cluster *apitypes.Cluster, now time.Time) block {
	b := block{header: []string{"BROKER", "STATE", "FOR", "BACKBONE"}, spare: 1, things: "broker", total: len(cluster.Brokers), least: 3}
	for _, o := range troubleFirst(cluster.Brokers, func(b *apitypes.Broker) int {
		if !b.Running || b.Alarm != "" || b.Health != nil {
			return 1
		}
		return 0
	}) {
		b.rows = append(b.rows, []string{ui.PrintableName(o.Name), BrokerState(&o), ago(now, o.Since), o.Address})
	}
	return b
}

func groupsBlock(groups []apitypes.ClusterGroup) block {
	b := block{header: []string{"GROUP", "OF", "LEADER", "MIRRORS", "HERE", "TERM", "LAST", "COPIES"}, spare: 3, things: "group", total: len(groups), least: 4}
	for _, g := range troubleFirst(groups, func(g *apitypes.ClusterGroup) int {
		switch {
		case g.Leader == "":
			return 2
		case g.Lag > 0 || slices.ContainsFunc(g.Mirrors, func(m apitypes.Mirror) bool { return !m.Heard || m.Behind }):
			return 1
		}
		return 0
	}) {
		row := groupRow(&g)
		b.rows = append(b.rows, []string{row.id, g.Kind, row.leader, row.mirrors, row.here, row.term, row.last, row.replicas})
	}
	return b
}

func (v *watchedStatus) queuesBlock() block {
	b := block{header: []string{"QUEUE", "READY", "UNACKED", "CONSUMERS", "IN/S", "OUT/S", "LEADER"}, things: "queue", total: max(v.queueCount, len(v.queues)), least: 3}
	for i := range v.queues {
		q := &v.queues[i]
		name := ui.PrintableName(q.Name)
		if q.Vhost != "/" {
			name += " in " + ui.PrintableName(q.Vhost)
		}
		b.rows = append(b.rows, []string{
			name, counted(q, ui.Thousands(q.Ready)), counted(q, ui.Thousands(q.Unacked)), counted(q, fmt.Sprint(q.Consumers)),
			rateCell(q.Stats().Publish.Rate), rateCell(q.Stats().DeliverGet.Rate), leaderCell(q),
		})
	}
	return b
}

func promotionsBlock(cluster *apitypes.Cluster, now time.Time) block {
	b := block{header: promotionsHeader, spare: 1, things: "promotion", total: int(cluster.PromotionsTotal), least: 1}
	for i := range cluster.Promotions {
		b.rows = append(b.rows, promotionRow(&cluster.Promotions[i], now))
	}
	return b
}
