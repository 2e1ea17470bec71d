package testcluster

import (
	"context"
	"fmt"
	"time"
)

// Promotion is a broker's report of a change of a group's leader.
type Promotion struct {
	Group    uint32 `json:"group"`
	From, To string
	When     time.Time `json:"when"`
	Term     uint64    `json:"term"`
	Reason   string    `json:"reason"`
	Clean    bool      `json:"clean"`
	// Leaderless is how long the group had no leader, in ms.
	Leaderless float64 `json:"leaderless_ms"`
	// Positions are the log positions that the election compared.
	Positions []Standing `json:"positions"`
}

// Standing is the position at which a mirror's log ended.
type Standing struct {
	Broker      string
	Term, Index uint64
}

func (p *Promotion) String() string {
	return fmt.Sprintf("group %d, term %d: %s replaced %s (%s, clean %t), compared positions %v", p.Group, p.Term, p.To, p.From, p.Reason, p.Clean, p.Positions)
}

// check returns an error unless the promotion was clean, and its election compared the log positions
// of all healthy brokers and chose the highest.
func (p *Promotion) check(living []*Broker) error {
	at := make(map[string]Standing)
	for _, s := range p.Positions {
		at[s.Broker] = s
	}
	if !p.Clean {
		return fmt.Errorf("the promotion was not clean: %v", p)
	}
	for _, b := range living {
		s, known := at[b.Name]
		if !known {
			return fmt.Errorf("the position of the healthy broker %s was not compared: %v", b.Name, p)
		}
		if best := at[p.To]; s.Term > best.Term || (s.Term == best.Term && s.Index > best.Index) {
			return fmt.Errorf("%s was ahead of the promoted broker: %v", b.Name, p)
		}
	}
	return nil
}

// Promotions returns the leader changes that b has seen, newest first.
func (b *Broker) Promotions(ctx context.Context) ([]Promotion, error) {
	var cluster struct{ Promotions []Promotion }
	err := b.get(ctx, "/api/cluster", &cluster)
	return cluster.Promotions, err
}
