package apicommands

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// waits returns one line for each obstacle that makes a cluster change wait. The line also says how
// to remove the obstacle.
func waits(v *apitypes.Cluster) []string {
	if len(v.Switching) > 0 {
		return switchWaits(v)
	}
	if asksStandby(v) {
		return nil // The usual advice would be wrong.
	}
	var lines []string
	for i := range v.Groups {
		lines = append(lines, rebalancingWaits(v, &v.Groups[i]))
	}
	for i := range v.Brokers {
		lines = append(lines, brokerWaits(v, &v.Brokers[i]))
	}
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}

// switchWaits is like waits, during a planned switch of sites. All brokers of the former site drain then, and a drain
// can be neither ordered nor undone.
func switchWaits(v *apitypes.Cluster) (lines []string) {
	if err := checkSwitchMajorities(v); err != nil {
		return []string{err.Error()}
	}
	down := brokersWhere(v, func(b *apitypes.Broker) bool { return !b.Running && !b.Leaves })
	for _, b := range v.Standbys { // A standby is among the brokers only once it has joined them.
		if !b.Running && !slices.Contains(down, b.Name) {
			down = append(down, b.Name)
		}
	}
	for _, name := range down {
		lines = append(lines, fmt.Sprintf("the switch may need %s, which is down: start it, or mirrormq remove %s", name, ui.ShellWord(name)))
	}
	return lines
}

// checkSwitchMajorities returns an error if a group has lost its majority during a switch. No removal helps then.
func checkSwitchMajorities(v *apitypes.Cluster) error {
	for _, g := range v.Groups {
		down := brokersWhere(v, func(b *apitypes.Broker) bool { return !b.Running && slices.Contains(g.Members, b.Name) })
		if len(v.Switching) > 0 && g.Leader == "" && 2*len(down) >= len(g.Members) {
			return fmt.Errorf("group %d has no majority, so the switch can neither end nor be called off: start %s; "+
				"if they are lost for good, continue from a survivor with mirrormq recover", g.ID, strings.Join(down, ", "))
		}
	}
	return nil
}

// describeCopying returns a line for each group whose streams a broker is copying.
func describeCopying(nodes []apitypes.Node) (lines []string) {
	for i := range nodes {
		if nodes[i].Log == nil {
			continue
		}
		for _, c := range nodes[i].Log.StreamCopying {
			lines = append(lines, fmt.Sprintf("the streams of group %d to %s: %s of %s",
				c.Group, nodes[i].Name, bytesize.Format(int64(c.Copied)), bytesize.Format(int64(c.Total))))
		}
	}
	return lines
}

// rebalancingWaits describes the obstacle to a group's move between brokers. It returns "" if the
// group is not moving.
func rebalancingWaits(v *apitypes.Cluster, g *apitypes.ClusterGroup) string {
	down := brokersWhere(v, func(b *apitypes.Broker) bool { return !b.Running && slices.Contains(g.Members, b.Name) })
	if v.RebalancesLeft > 0 && 2*len(down) >= len(g.Members) && (g.Leader == "" || slices.Contains(down, g.Leader)) {
		wayOut := "recover"
		if len(v.Standbys) > 0 {
			wayOut = "promote --abandon-site"
		}
		return fmt.Sprintf("group %d has no majority, and can't move: start %s; if they are lost for good, see mirrormq %s", g.ID, strings.Join(down, ", "), wayOut)
	}
	if g.Rebalance == nil || len(g.Rebalance.To) == 0 {
		return ""
	}
	name, state := g.Rebalance.To[0], ""
	for _, to := range g.Rebalance.To {
		i := slices.IndexFunc(g.Mirrors, func(m apitypes.Mirror) bool { return m.Name == to && (!m.Heard || m.Behind || m.Lag > 0) })
		if slices.Contains(down, to) {
			name, state = to, " ("+to+" is DOWN)"
		} else if i >= 0 {
			name, state = to, " ("+mirrorState(&g.Mirrors[i])+")"
		}
	}
	return fmt.Sprintf("group %d and later moves wait until %s has its replica%s; to stop waiting: mirrormq drain %s", g.ID, name, state, ui.ShellWord(name))
}

// brokerWaits describes how a broker blocks a change, or returns "".
func brokerWaits(v *apitypes.Cluster, b *apitypes.Broker) string {
	if b.State == "joining" && !b.Running {
		return fmt.Sprintf("%s can't join while it is down: start it, or mirrormq remove %s", b.Name, ui.ShellWord(b.Name))
	}
	if b.State == "active" && !b.Running && (isChanging(v) || lacksReplicas(v)) {
		return fmt.Sprintf("the change may need %s, which is down: start it, or mirrormq remove %s", b.Name, ui.ShellWord(b.Name))
	}
	if !b.Running && spreadingLeft(v) != "" {
		return fmt.Sprintf("queues can't move while %s is down: start it, or mirrormq remove %s", b.Name, ui.ShellWord(b.Name))
	}
	if other := drainedToo(v, b); other != "" && b.Running {
		return fmt.Sprintf("%s can't be stopped while %s is drained, since no majority would be left: when %[2]s is up, mirrormq drain %s --undo", b.Name, other, ui.ShellWord(other))
	}
	return ""
}

// drainedToo checks whether a group's majority would depend on another drained broker once b stops.
// It returns the name of that other broker, or "". Broker.MayStop is then false, but gives no reason.
func drainedToo(v *apitypes.Cluster, b *apitypes.Broker) string {
	if b.State != "draining" || b.Leaves || b.Replicas > b.ReplicasAhead {
		return ""
	}
	for _, g := range v.Groups {
		drained := brokersWhere(v, func(o *apitypes.Broker) bool {
			return slices.Contains(g.Members, o.Name) && o.State == "draining" && o.Name != b.Name
		})
		staying := brokersWhere(v, func(o *apitypes.Broker) bool {
			return slices.Contains(g.Members, o.Name) && o.State == "active" && o.Running
		})
		if slices.Contains(g.Members, b.Name) && len(drained) > 0 && 2*len(staying) <= len(g.Members) {
			return drained[0]
		}
	}
	return ""
}

// isChanging reports whether groups are moving, or a broker is joining, leaving or being drained.
func isChanging(v *apitypes.Cluster) bool {
	return v.RebalancesLeft > 0 || slices.ContainsFunc(v.Brokers, func(b apitypes.Broker) bool {
		return b.State == "joining" || (b.State == "draining" && !isDrained(v, &b))
	})
}

// lacksReplicas reports whether a group has too few replicas although the cluster has enough brokers.
func lacksReplicas(v *apitypes.Cluster) bool {
	return slices.ContainsFunc(v.Groups, func(g apitypes.ClusterGroup) bool { return len(g.Members) < min(v.Replicas, len(v.Brokers)) })
}

// brokersWhere returns the names of the brokers that match.
func brokersWhere(v *apitypes.Cluster, matches func(*apitypes.Broker) bool) (names []string) {
	for i := range v.Brokers {
		if matches(&v.Brokers[i]) {
			names = append(names, v.Brokers[i].Name)
		}
	}
	return names
}
