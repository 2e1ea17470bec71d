package testcluster

import (
	"context"
	"fmt"
)

// Mirror is a mirror's status as its group's leader reports it.
type Mirror struct {
	Name string `json:"name"`
	// Lag is the number of entries that the mirror lacks.
	Lag   uint64 `json:"lag"`
	Heard bool   `json:"heard"`
	// Behind is set if the mirror needs a checkpoint.
	Behind bool `json:"behind"`
}

// caughtUp is the largest lag that counts as caught up. It allows for entries in flight while
// clients publish.
const caughtUp = 32

// CaughtUp reports whether the mirror has all of its leader's entries that are not in flight.
func (m Mirror) CaughtUp() bool { return m.Heard && !m.Behind && m.Lag <= caughtUp }

// Mirror asks b, which must lead the group, for the status of the group's mirror on the given broker.
func (b *Broker) Mirror(ctx context.Context, group uint32, on *Broker) (Mirror, error) {
	var v struct {
		Groups []struct {
			ID      uint32   `json:"id"`
			Mirrors []Mirror `json:"mirrors"`
		} `json:"groups"`
	}
	if err := b.get(ctx, "/api/cluster", &v); err != nil {
		return Mirror{}, err
	}
	for _, g := range v.Groups {
		for _, m := range g.Mirrors {
			if g.ID == group && m.Name == on.Name {
				return m, nil
			}
		}
	}
	return Mirror{}, fmt.Errorf("testcluster: %s does not lead group %d", b.Name, group)
}

// Transfer asks b to transfer a group's leadership to the given broker. b need not be the leader.
func (b *Broker) Transfer(ctx context.Context, group uint32, to *Broker) error {
	return b.post(ctx, "/api/cluster/transfer", map[string]any{"group": group, "to": to.Name})
}
