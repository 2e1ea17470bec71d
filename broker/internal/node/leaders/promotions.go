package leaders

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/elect"
)

// maxPromotions is how many promotions are kept for the status output.
const maxPromotions = 100

// Promotions owns the history of promotions. A promotion is the election of a new leader for a group.
type Promotions struct {
	logger *slog.Logger
	mu     struct {
		sync.Mutex
		history *elect.History
	}
}

// NewPromotions returns an empty history.
func NewPromotions(logger *slog.Logger) *Promotions {
	h := &Promotions{logger: logger}
	h.mu.history = elect.NewHistory(maxPromotions)
	return h
}

// add records and logs a promotion, once. While a replica is new or late, both its elector and ReceiveDatagram report it.
func (h *Promotions) add(p elect.Promotion) {
	h.mu.Lock()
	isKnown := slices.ContainsFunc(h.mu.history.Promotions(), func(known elect.Promotion) bool {
		return known.Group == p.Group && known.Term == p.Term
	})
	if !isKnown {
		h.mu.history.Add(p)
	}
	h.mu.Unlock()
	if isKnown {
		return
	}
	level := slog.LevelInfo
	if !p.Clean {
		level = slog.LevelError // A confirmed message may be lost.
	}
	h.logger.Log(context.Background(), level, "a group has a new leader", "group", p.Group, "leader", p.To, "from", p.From,
		"term", p.Term, "reason", p.Reason.String(), "clean", p.Clean, "leaderless", p.Leaderless.Round(time.Microsecond),
		"positions", formatStandings(p.Positions))
}

// Recent returns the most recent promotions known to this broker, the count of all promotions, and the count of
// unclean ones. An unclean promotion compared too few logs, so it may have lost a confirmed message.
func (h *Promotions) Recent() (last []elect.Promotion, total, unclean uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	total, unclean = h.mu.history.Counts()
	return h.mu.history.Promotions(), total, unclean
}

// formatStandings formats the log positions that were compared in an election, best first.
func formatStandings(list []elect.MirrorPosition) string {
	var parts []string
	for _, s := range list {
		parts = append(parts, fmt.Sprintf("%s %v", s.Broker, s.Position))
	}
	return strings.Join(parts, ", ")
}
