package admin

import "github.com/mirrormq/mirrormq/internal/httpapi"

func newBrokerView(b *Broker, has Share) httpapi.Broker {
	return httpapi.Broker{
		Name: b.Name, Address: b.Address, Running: b.Up, Since: b.Since, DataLost: b.DataLost, DeadLink: b.DeadLink, Detour: b.Detour, Alarm: b.Alarm,
		Number: b.Number, State: b.State, Leaves: b.Leaves, Copies: has.Copies, CopiesAhead: has.CopiesAhead, Leads: has.Leads, MayStop: has.MayStop,
	}
}

// groupTopology is the id of the group of exchanges, bindings and users.
const groupTopology = 0

func newClusterGroupView(g *Group) httpapi.ClusterGroup {
	v := httpapi.ClusterGroup{
		Group: newGroupView(g), Kind: "queues", Preferred: g.Preferred, Members: g.Members, LastTerm: g.LastTerm, Lag: g.Lag, Fixed: g.Fixed,
		Mirrors: views(g.Mirrors, func(m *Mirror) httpapi.Mirror {
			return httpapi.Mirror{Name: m.Name, Match: m.Match, Lag: m.Lag, Heard: m.Heard, Behind: m.Behind}
		}),
	}
	if g.ID == groupTopology {
		v.Kind = "topology"
	}
	if len(g.MovesFrom)+len(g.MovesTo) > 0 {
		v.Moves = &httpapi.Move{From: append([]string{}, g.MovesFrom...), To: append([]string{}, g.MovesTo...)}
	}
	return v
}

func newPromotionView(p *Promotion) httpapi.Promotion {
	return httpapi.Promotion{
		Group: p.Group, When: p.When, From: p.From, To: p.To, Term: p.Term, Reason: p.Reason, Clean: p.Clean,
		Leaderless: float64(p.Leaderless.Microseconds()) / 1000,
		Positions: views(p.Positions, func(s *CandidatePosition) httpapi.Position {
			return httpapi.Position{Broker: s.Broker, Term: s.Term, Index: s.Index, Promise: s.Fenced, Unfit: s.Ineligible}
		}),
	}
}
