package bridge

import "testing"

func TestTheRuleChoosesTheSideThatHasAConsumer(t *testing.T) {
	waiting, served, backlog := Side{Ready: 5}, Side{Consumers: 1}, Side{Ready: 5, Consumers: 1}
	for name, c := range map[string]struct {
		situation
		want direction
	}{
		"no consumers":                        {situation{old: waiting, here: waiting}, nowhere},
		"a consumer here":                     {situation{old: waiting, here: served}, toHere},
		"a consumer there":                    {situation{old: served, here: waiting}, toOld},
		"a consumer there is behind":          {situation{old: backlog, here: waiting}, nowhere},
		"consumers on both sides, behind":     {situation{old: backlog, here: served}, toHere},
		"consumers on both sides, idle":       {situation{old: served, here: backlog}, nowhere},
		"an empty queue and free channels":    {situation{here: served}, toHere},
		"an empty queue and few channels":     {situation{here: served, workers: maxPumps / 2}, nowhere},
		"a TTL and few channels":              {situation{here: served, workers: maxPumps / 2, expiring: true}, toHere},
		"too soon to turn here":               {situation{old: waiting, here: served, recent: toOld}, nowhere},
		"too soon to turn back":               {situation{old: served, here: waiting, recent: toHere}, nowhere},
		"a single active consumer there":      {situation{old: backlog, here: served, single: true}, nowhere},
		"the single active consumer has left": {situation{old: waiting, here: served, single: true}, toHere},
		"ordered never returns":               {situation{old: served, here: waiting, ordered: true}, nowhere},
		"ordered returns on the way back":     {situation{mode: Back, old: served, here: waiting, ordered: true}, toOld},
		"ordered stays on the way back":       {situation{mode: Back, old: waiting, here: served, ordered: true}, nowhere},
		"a drain needs no consumer":           {situation{mode: DrainForward, old: waiting, recent: toOld}, toHere},
		"a drain never returns a message":     {situation{mode: DrainForward, old: served, here: waiting}, nowhere},
		"a drain back":                        {situation{mode: DrainBack, old: waiting, here: waiting}, toOld},
	} {
		if got := c.wanted(); got != c.want {
			t.Errorf("%s: got direction %d, want %d", name, got, c.want)
		}
	}
}
