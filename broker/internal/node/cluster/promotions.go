package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/elect"
)

// promoted records and logs a promotion, which is the election of a new leader for a group.
func (c *Cluster) promoted(p elect.Promotion) {
	c.mu.Lock()
	c.mu.promotions.Add(p)
	c.mu.Unlock()
	level := slog.LevelInfo
	if !p.Clean {
		level = slog.LevelError // A confirmed message may be lost.
	}
	c.Logger.Log(context.Background(), level, "a group has a new leader", "group", p.Group, "leader", p.To, "from", p.From,
		"term", p.Term, "reason", p.Reason.String(), "clean", p.Clean, "leaderless", p.Leaderless.Round(time.Microsecond),
		"positions", formatStandings(p.Positions))
}

// Promotions returns the most recent promotions known to this broker, and the overall counts.
func (c *Cluster) Promotions() (last []elect.Promotion, total, unclean uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	total, unclean = c.mu.promotions.Counts()
	return c.mu.promotions.Promotions(), total, unclean
}

// formatStandings formats the log positions that were compared in an election, best first.
func formatStandings(list []elect.MirrorPosition) string {
	var parts []string
	for _, s := range list {
		parts = append(parts, fmt.Sprintf("%s %v", s.Broker, s.Position))
	}
	return strings.Join(parts, ", ")
}
