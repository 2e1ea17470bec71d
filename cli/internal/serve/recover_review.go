package serve

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// review compares the survivor that "recover --data" rewrites with the other ones.
type review struct {
	own    *broker.Survivor
	others []otherSurvivor
}

func (r review) checkCluster() error {
	for _, o := range r.others {
		if _, err := r.own.Lacks(o.Survivor); err != nil {
			return exit.Usagef("%w", err)
		}
	}
	return nil
}

// source returns the directory from which a group is taken.
func (r review) source(id uint32) *broker.Survivor {
	best := r.own
	for _, o := range r.others {
		if lacks, _ := best.Lacks(o.Survivor); o.isDirectory && slices.Contains(lacks, id) {
			best = o.Survivor
		}
	}
	return best
}

// groups returns the groups and their queues, as the most complete topology has them.
func (r review) groups() []broker.SurvivingGroup { return r.source(0).Groups }

// emptied names the queues of which no directory has a replica, or returns "".
func (r review) emptied() string {
	const shown = 10
	var queues []string
	for _, g := range r.groups() {
		if !r.source(g.ID).Group(g.ID).Has {
			queues = append(queues, g.Queues...)
		}
	}
	slices.Sort(queues)
	text := ui.VisibleCell(strings.Join(queues[:min(len(queues), shown)], ", "))
	if n := len(queues) - shown; n > 0 {
		text += fmt.Sprintf(" and %d more", n)
	}
	return text
}

// leftBehind returns the groups of which a survivor has more than all directories.
func (r review) leftBehind(o otherSurvivor) (groups []uint32) {
	for _, g := range o.Groups {
		if lacks, _ := r.source(g.ID).Lacks(o.Survivor); slices.Contains(lacks, g.ID) {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// checkLoss refuses a recovery that would lose what a surviving disk has, or may have.
func (r review) checkLoss() error {
	survivors := []string{r.own.Broker}
	for _, o := range r.others {
		survivors = append(survivors, o.Broker)
	}
	members := strings.Split(r.source(0).Cluster, ",")
	missing := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return slices.Contains(survivors, name) })
	if len(members) > 1 && 2*len(missing) < len(members) {
		return exit.Errorf(exit.Refused, "start them; if a group then has no majority, run mirrormq recover without --data. --force makes a new cluster anyway",
			"%s are most of the cluster's brokers, and can go on; nothing was changed", strings.Join(survivors, ", "))
	}
	for _, o := range r.others {
		if groups := r.leftBehind(o); len(groups) > 0 {
			return exit.Errorf(exit.Refused, "give its data directory, or a copy of it, instead of its summary; --force gives those data up",
				"%s has more data in %s; nothing was changed", o.Broker, groupsNamed(groups))
		}
	}
	if r.emptied() != "" && len(missing) > 0 {
		return exit.Errorf(exit.Refused, "if most brokers have their data, start them, and run mirrormq recover without --data. "+
			"Otherwise give the directories of the other survivors as arguments. If there are none, add --force",
			"queues would be emptied, of which %s may have replicas; nothing was changed", strings.Join(missing, ", "))
	}
	return nil
}

// print shows the term and index of each broker's last entry in each group, and what will be missing.
func (r review) print(w io.Writer) error {
	p := &ui.Lines{W: w}
	header, rows := []string{"GROUP", "QUEUES", strings.ToUpper(r.own.Broker)}, [][]string{}
	for _, o := range r.others {
		header = append(header, strings.ToUpper(o.Broker))
	}
	for _, g := range r.groups() {
		row := []string{fmt.Sprint(g.ID), fmt.Sprint(len(g.Queues)), positionOf(r.own.Group(g.ID))}
		if g.ID == 0 {
			row[1] = "-"
		}
		for _, o := range r.others {
			row = append(row, positionOf(o.Group(g.ID)))
		}
		rows = append(rows, append(row, r.source(g.ID).Broker))
	}
	p.Line("Last entry on each broker, as TERM/INDEX; higher means more data:")
	p.Line("")
	p.Table(append(header, "TAKEN FROM"), rows)
	p.Line("")
	if queues := r.emptied(); queues != "" {
		p.Line("No directory has a replica of these queues, which will be empty: %s", queues)
	}
	for _, o := range r.others {
		if groups := r.leftBehind(o); len(groups) > 0 {
			p.Line("%s has more data in %s: that part will be lost", o.Broker, groupsNamed(groups))
		}
	}
	if r.own.HasHoles {
		p.Line("The log of %s is damaged: in the groups that are taken from it, the damaged messages are set aside.", r.own.Broker)
		p.Line("Its last changes of users and permissions may be lost too: check them.")
	}
	p.Line("Confirmed messages are lost if only other brokers have them. Exclusive queues and all other in-memory queues are gone.")
	p.Line("Until other brokers have joined, %s confirms messages on one disk.", r.own.Broker)
	p.Line("If most brokers can still start, stop here: start them, and run mirrormq recover without --data.")
	return p.Err
}

func positionOf(g broker.SurvivingGroup) string {
	if !g.Has {
		return "no copy"
	}
	return fmt.Sprintf("%d/%d", g.Term, g.Index)
}

func groupsNamed(ids []uint32) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = fmt.Sprint(id)
	}
	if len(ids) == 1 {
		return "group " + names[0]
	}
	return "groups " + strings.Join(names, ", ")
}
