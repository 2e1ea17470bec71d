package apicommands

import (
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

func isStandby(b *apitypes.Broker) bool { return b.State == string(memberlist.Standby) }

// printSites prints nothing for a cluster that has never had a standby.
func printSites(p *ui.Lines, s ui.Style, v *apitypes.Sites) {
	for i := range v.Standbys {
		b := &v.Standbys[i]
		text := describeStandby(b)
		if !b.Running || b.Lags(apitypes.AlarmingLag) {
			text = s.Alarm(text)
		}
		p.Line("Standby      %s", text)
	}
	if v.StandbyRate > 0 {
		p.Line("Standby      %s", describeStandbyRate(v.StandbyRate))
	}
	if len(v.Switching) > 0 {
		p.Line("Switching    these have yet to change their role: %s", strings.Join(v.Switching, ", "))
	}
	if len(v.Takeovers) > 0 {
		t := &v.Takeovers[0]
		p.Line("Takeover     the standby %s was promoted at %s, complete up to %s", t.Broker, exactTime(t.At), exactTime(t.CompleteUpTo))
	}
	if v.LinksStopped {
		p.Line("             %s", s.Alarm("Shovels, federation and moves are stopped until you run mirrormq standby start-links"))
	}
}

func describeStandby(b *apitypes.Standby) string {
	var parts []string
	switch {
	case b.Lag != nil:
		lag := time.Duration(*b.Lag * float64(time.Second)).Round(100 * time.Millisecond)
		parts = append(parts, fmt.Sprintf("%s is complete up to %s (lag %v)", b.Name, exactTime(b.CompleteUpTo), lag))
	case b.Running:
		parts = append(parts, b.Name+" has not been complete yet, and has nothing to promote")
	default:
		parts = append(parts, b.Name+" has an unknown lag")
	}
	switch {
	case !b.Running:
		parts = append(parts, "it can't be reached")
	case b.Alarm.Has(apitypes.DiskAlarm):
		parts = append(parts, "it takes no more messages, because its disk is nearly full")
	case b.CatchingUp && b.Lag != nil:
		parts = append(parts, "it is catching up, and could promote only that state")
	}
	if b.Running && b.Obstacle != "" {
		parts = append(parts, "that time stands still, because "+b.Obstacle)
	}
	if b.HoldsBackLevel {
		parts = append(parts, "the format level rises only once it runs this release")
	}
	return strings.Join(parts, "; ")
}

func describeStandbyRate(rate int64) string {
	if rate == 0 {
		return "the traffic to the standbys has no limit"
	}
	return "each broker sends each standby at most " + bytesize.Format(rate) + " a second"
}

// asksStandby reports whether a standby has given this view.
func asksStandby(v *apitypes.Cluster) bool {
	b := brokerNamed(v, v.Name)
	return b != nil && isStandby(b)
}

// effectOfAlarm says what a broker's alarm means for clients.
func effectOfAlarm(b *apitypes.Broker) string {
	if isStandby(b) {
		return "which blocks no publisher"
	}
	if sitsOut(b) && b.Health.State == apitypes.Stalled {
		return "and it is STALLED"
	}
	if sitsOut(b) {
		return ownPublishersBlocked
	}
	return "publishers are blocked everywhere"
}
