package apicommands

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// printCluster prints the state of a cluster. It lists at most the given number of promotions
// (changes of leader).
func printCluster(w io.Writer, v *apitypes.Cluster, nodes []apitypes.Node, now time.Time, promotions int) error {
	s := ui.StyleOf(w)
	p := &ui.Lines{W: w}
	p.Line("")
	var rows [][]string
	for _, b := range v.Brokers {
		name := b.Name
		if name == v.Name {
			name += " (asked)"
		}
		rows = append(rows, []string{name, BrokerState(&b), ago(now, b.Since), b.Address, memberState(&b)})
	}
	p.Table([]string{"BROKER", "STATE", "FOR", "BACKBONE", "MEMBER"}, rows)
	if !hasMajority(v) && asksStandby(v) {
		p.Line("%s", s.Alarm("This standby can't reach the active site, so its totals and leaders are out of date. If that site is lost: mirrormq promote"))
	} else if !hasMajority(v) {
		p.Line("%s", s.Alarm("No majority can be reached from here: nothing is confirmed"))
	}
	if v.Lost != nil {
		p.Line("Lost         %s", s.Alarm(v.Lost.Advice))
	}
	if v.Paused {
		p.Line("%s", s.Alarm(pausedText(v)))
	}
	for _, line := range describeHealth(v) {
		p.Line("Health       %s", s.Alarm(line))
	}
	printClocks(p, s, v)
	if names := onLoopback(v); len(names) > 0 {
		p.Line("%s", s.Alarm("Other machines can't reach the loopback address of "+strings.Join(names, ", ")+": change it in --backbone or --cluster"))
	}
	p.Line("Releases     %s; format level %d", strings.Join(releases(v, nodes), ", "), v.FormatLevel)
	printUpgrade(p, v)
	printZones(p, s, v)
	printSites(p, s, &v.Sites)
	if changes := describeChanges(v); changes != "" {
		p.Line("Changing     %s", changes)
	}
	for _, line := range describeCopying(nodes) {
		p.Line("Copying      %s", line)
	}
	for _, line := range waits(v) {
		p.Line("Waiting      %s", line)
	}
	for _, m := range v.QueuesMoved {
		p.Line("Moved        %s ago: %s in %s, %s", ago(now, m.Time), ui.Visible(m.Queues), ui.Visible(m.Vhost), m.Details)
	}
	if advice := capacityAdvice(v); advice != "" {
		p.Line("Capacity     %s", advice)
	}
	p.Line("")
	printGroups(p, v.Groups)
	p.Line("")
	unclean := ui.Thousands(v.PromotionsUnclean) + " unclean"
	if v.PromotionsUnclean > 0 {
		unclean = s.Alarm(unclean + ": confirmed messages may be lost")
	}
	p.Line("Quorum       publishes are confirmed at %s unless their queue says otherwise", quorumWords(v.AckQuorum))
	p.Line("Promotions   %s seen, %s", ui.Thousands(v.PromotionsTotal), unclean)
	printPromotions(p, v.Promotions[:min(max(promotions, 0), len(v.Promotions))], now)
	return p.Err
}

// releases returns each release with the brokers that run it: "0.8.0 (b1 b2)". A broker that
// doesn't respond is listed under "unknown".
func releases(v *apitypes.Cluster, nodes []apitypes.Node) (list []string) {
	versions, brokers := make(map[string]string), make(map[string][]string)
	for i := range nodes {
		versions[nodes[i].Name] = nodes[i].Version
	}
	for _, b := range v.Brokers {
		release := cmp.Or(versions[b.Name], "unknown")
		brokers[release] = append(brokers[release], b.Name)
	}
	for _, release := range slices.Sorted(maps.Keys(brokers)) {
		list = append(list, release+" ("+strings.Join(brokers[release], " ")+")")
	}
	return list
}

// onLoopback returns the brokers that have a loopback address. If every broker has such an address,
// it returns nil.
func onLoopback(v *apitypes.Cluster) []string {
	names := brokersWhere(v, func(b *apitypes.Broker) bool {
		host, _, _ := net.SplitHostPort(b.Address)
		return backbone.IsLoopback(host)
	})
	if len(names) == len(v.Brokers) {
		return nil
	}
	return names
}

// BrokerState describes a broker's state as the queried broker sees it.
func BrokerState(b *apitypes.Broker) string {
	switch {
	case b.OtherCluster:
		return "IN ANOTHER CLUSTER: keep one cluster, and empty the other's data directories"
	case b.DataLost:
		return "WITHOUT ITS DATA: kept out, see mirrormq replace"
	case b.DeadLane != "":
		return "CUT OFF: it lives, but its " + b.DeadLane + " connection stays closed"
	case !b.Running:
		return "DOWN"
	case b.Alarm != "":
		return "up, ALARM: " + string(b.Alarm) + ", " + effectOfAlarm(b)
	case b.Detour != "":
		return "up, but the way to it is CUT: " + b.Detour + " passes messages on"
	case b.Health != nil:
		return "up, but " + strings.ToUpper(string(b.Health.State))
	}
	return "up"
}

// ownPublishersBlocked is the effect of an alarm at a broker that sits out.
const ownPublishersBlocked = "only its own publishers are blocked"

// sitsOut reports whether a broker takes no entries because it is sick. The broker may be nil.
func sitsOut(b *apitypes.Broker) bool { return b != nil && b.Health != nil && b.Health.SitsOut }

// describeHealth returns a line for each broker that is not well.
func describeHealth(v *apitypes.Cluster) (lines []string) {
	for i := range v.Brokers {
		if b := &v.Brokers[i]; b.Health != nil {
			lines = append(lines, b.Health.Describe(b.Name)+textIf(sitsOut(b), "; it sits out, and stores no new messages"))
		}
	}
	return lines
}

// pausedText describes a queried broker that keeps its clients away, after a partition or a stall.
func pausedText(v *apitypes.Cluster) string {
	text := v.Name + " has sent its clients away, and refuses new ones until "
	if hasMajority(v) {
		return text + "it has caught up"
	}
	return text + "it is back with the majority"
}

// hasMajority reports whether the queried broker can reach a majority.
func hasMajority(v *apitypes.Cluster) bool {
	up := brokersWhere(v, func(b *apitypes.Broker) bool { return b.Running && !isStandby(b) })
	return 2*len(up) > len(v.Brokers)-len(brokersWhere(v, isStandby))
}

// groupCells holds the table cells of a group.
type groupCells struct{ id, leader, replicas, term, commit, last, here, mirrors string }

func groupRow(g *apitypes.ClusterGroup) groupCells {
	row := groupCells{
		id: fmt.Sprint(g.ID), leader: g.Leader, replicas: orDash(strings.Join(g.Members, " ")),
		term: fmt.Sprint(g.Term), commit: fmt.Sprint(g.Commit), last: fmt.Sprint(g.Last), here: g.Role,
	}
	if g.Fixed {
		row.replicas += " (fixed)"
	}
	switch {
	case g.Leader == "":
		row.leader = "NONE"
	case g.Preferred != "" && g.Leader != g.Preferred:
		row.leader += " (for " + g.Preferred + ")"
	}
	if g.Lag > 0 {
		row.here += fmt.Sprintf(", lacks %s", ui.Thousands(g.Lag))
	}
	if g.Role == "none" {
		row.here, row.commit, row.last = "no copy", "-", "-"
	}
	switch {
	case len(g.Mirrors) > 0:
		var states []string
		for i := range g.Mirrors {
			states = append(states, mirrorState(&g.Mirrors[i]))
		}
		row.mirrors = strings.Join(states, ", ")
	case g.Role == "leader" || g.Leader == "":
		row.mirrors = "none"
	default:
		row.mirrors = "ask " + g.Leader
	}
	return row
}

// memberState returns a broker's member number and membership state.
func memberState(b *apitypes.Broker) string {
	if b.Number == 0 {
		return "-"
	}
	return fmt.Sprintf("%d %s", b.Number, b.State)
}

func printGroups(p *ui.Lines, groups []apitypes.ClusterGroup) {
	var rows [][]string
	for i := range groups {
		row := groupRow(&groups[i])
		rows = append(rows, []string{row.id, groups[i].Kind, row.leader, row.replicas, row.term, row.commit, row.last, row.here, row.mirrors})
	}
	p.Table([]string{"GROUP", "OF", "LEADER", "COPIES", "TERM", "COMMIT", "LAST", "HERE", "MIRRORS"}, rows)
}

func printPromotions(p *ui.Lines, promotions []apitypes.Promotion, now time.Time) {
	if len(promotions) == 0 {
		return
	}
	p.Line("")
	var rows [][]string
	for i := range promotions {
		rows = append(rows, promotionRow(&promotions[i], now))
	}
	p.Table(promotionsHeader, rows)
}

var promotionsHeader = []string{"PROMOTED", "GROUP", "FROM", "TO", "TERM", "BECAUSE", "LEADERLESS", "POSITIONS (TERM/INDEX)"}

func promotionRow(o *apitypes.Promotion, now time.Time) []string {
	var positions []string
	for _, at := range o.Positions {
		positions = append(positions, fmt.Sprintf("%s %d/%d", at.Broker, at.Term, at.Index))
	}
	reason := o.Reason
	if !o.Clean {
		reason += ", UNCLEAN"
	}
	return []string{
		ago(now, o.When) + " ago", fmt.Sprint(o.Group), orDash(o.From), o.To, fmt.Sprint(o.Term), reason,
		fmt.Sprintf("%.0f ms", o.Leaderless), orDash(strings.Join(positions, ", ")),
	}
}

// mirrorState describes a mirror's replication progress.
func mirrorState(m *apitypes.Mirror) string {
	switch {
	case !m.Heard:
		return m.Name + " SILENT"
	case m.Behind:
		return m.Name + " waits for a checkpoint"
	case m.Lag > 0:
		return m.Name + " lacks " + ui.Thousands(m.Lag)
	}
	return m.Name + " has all"
}

func quorumWords(quorum string) string {
	switch quorum {
	case "leader":
		return "the leader alone"
	case "majority":
		return "a majority"
	case "all":
		return "all copies"
	}
	return quorum + " copies"
}

func orDash(text string) string { return cmp.Or(text, "-") }

// ago formats the duration between two times, using at most two units.
func ago(now, then time.Time) string {
	d := max(now.Sub(then), 0)
	switch {
	case d < time.Minute:
		return d.Truncate(time.Second).String()
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", d/time.Minute, d%time.Minute/time.Second)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%dh", d/(24*time.Hour), d%(24*time.Hour)/time.Hour)
}

// printClocks names the brokers whose wall clocks differ from the others'.
func printClocks(p *ui.Lines, s ui.Style, v *apitypes.Cluster) {
	for _, b := range v.Brokers {
		ahead, direction := time.Duration(b.ClockAhead)*time.Millisecond, "ahead of"
		if ahead < 0 {
			direction = "behind"
		}
		if ahead != 0 {
			p.Line("Clock        %s", s.Alarm(fmt.Sprintf("%s is %v %s the others: set it by NTP", b.Name, ahead.Abs(), direction)))
		}
	}
}
