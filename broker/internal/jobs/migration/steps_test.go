package migration

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func TestStepsFollowTheLeavingSide(t *testing.T) {
	const quiet = 10 * time.Second
	// Each letter is one reading, 5 s after the one before: c has clients, m has messages, p has passed
	// messages, s has messages that no bridge can take, ? has unknown clients, u has unknown counts, o
	// repeats the old reading, k has a consumer, l has counts from before the survey, = has busy links, and a dot is empty.
	for name, c := range map[string]struct {
		from           position
		readings, want string
	}{
		"an empty side becomes ready":        {position{Step: "bridge"}, "......", "bridge bridge drain compare compare ready"},
		"a client restarts the quiet time":   {position{Step: "bridge"}, "..c...", "bridge bridge bridge bridge bridge drain"},
		"a client ends the drain":            {position{Step: "ready"}, ".c", "ready bridge"},
		"a message restarts the comparison":  {position{Step: "drain"}, "..m...m", "compare compare drain compare compare ready drain"},
		"passing messages are not nothing":   {position{Step: "drain"}, "..pp.", "compare compare drain drain compare"},
		"unknown clients start no drain":     {position{Step: "bridge"}, "????", "bridge bridge bridge bridge"},
		"unknown counts prove nothing":       {position{Step: "drain"}, "..u...", "compare compare compare compare compare ready"},
		"one reading counts once":            {position{Step: "drain"}, ".ooo", "compare compare compare compare"},
		"a requested drain ignores clients":  {position{Step: "bridge", DrainRequested: true}, "c?cc", "drain compare compare ready"},
		"links lead past the drain":          {position{Step: "bridge"}, "c====c", "bridge bridge bridge ready ready bridge"},
		"the last drain waits":               {position{Step: "finish"}, "ms.c...", "finish finish finish finish finish finish finishcleanup"},
		"the last drain waits for consumers": {position{Step: "finish"}, "kkk...", "finish finish finish finish finish finishcleanup"},
		"the last drain needs new counts":    {position{Step: "finish"}, "cl...", "finish finish finish finish finishcleanup"},
		"a forced finish still drains":       {position{Step: "finish", Forced: true}, "mus", "finish finish finishcleanup"},
	} {
		now := time.Unix(1000, 0)
		w, p, passed := watch{began: now}, c.from, uint64(0)
		var got []string
		for _, reading := range c.readings {
			if reading != 'o' {
				now = now.Add(quiet / 2)
			}
			f := facts{surveyed: now, counted: now}
			switch reading {
			case 'c':
				f.clients = 1
			case '?':
				f.clients = unknownClients
			case 'm':
				f.movable, f.remaining = "messages", "messages"
			case 's':
				f.remaining = "messages"
			case '=':
				f.links, f.remaining = true, "messages"
			case 'u':
				f.counted, f.uncounted = time.Time{}, "unknown"
			case 'k':
				f.clients, f.consumed = unknownClients, "a consumer"
			case 'l':
				f.counted = now.Add(-time.Second)
			case 'p':
				passed++
			}
			f.passed = passed
			p, _ = w.next(p, f, quiet)
			got = append(got, p.Step+p.Phase)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got the steps %v, want %s", name, got, c.want)
		}
	}
}

func TestRequestsChangeThePositionOnce(t *testing.T) {
	for _, c := range []struct {
		from    position
		request string
		want    position // zero if the request is refused
	}{
		{position{Step: "make"}, "back", position{Step: "make", Back: true}},
		{position{Step: "make"}, "drain", position{Step: "make", DrainRequested: true}},
		{position{Step: "make"}, "finish", position{}},
		{position{Step: "bridge"}, "drain", position{Step: "drain", DrainRequested: true}},
		{position{Step: "ready", DrainRequested: true}, "back", position{Step: "bridge", Back: true}},
		{position{Step: "compare", Back: true}, "forward", position{Step: "bridge"}},
		{position{Step: "ready", Back: true}, "finish", position{Step: "finish", Back: true}},
		{position{Step: "finish", Phase: phaseCleanUp}, "finish", position{Step: "finish", Phase: phaseCleanUp}},
		{position{Step: "finish"}, "back", position{}},
		{position{Step: "done"}, "finish", position{Step: "done"}},
		{position{Step: "cancel"}, "finish", position{}},
	} {
		got, err := c.from.after(c.request, false)
		again, _ := got.after(c.request, false)
		if err != nil {
			got, again = position{}, position{}
		}
		if got != c.want || again != c.want {
			t.Errorf("%s at %+v: got %+v (%v), and then %+v; want %+v", c.request, c.from, got, err, again, c.want)
		}
	}
}

func TestASideIsEmptyOnlyIfNoMessageIsHiddenThere(t *testing.T) {
	now, q, other := time.Unix(1000, 0), queueKey{"/", "q"}, queueKey{"/", "other"}
	for want, c := range map[string]struct {
		survey survey
		queue  apitypes.MigrationQueue
	}{
		"":                {survey{listed: map[queueKey]bool{}}, apitypes.MigrationQueue{Here: 5, Missing: true}},
		"5 messages left": {survey{mode: mode{back: true}}, apitypes.MigrationQueue{Here: 5}},
		"1 message left":  {survey{}, apitypes.MigrationQueue{InFlight: 1}},
		"2 unacked":       {survey{queues: []surveyedQueue{{queueKey: q, unacked: 2}}}, apitypes.MigrationQueue{}},
		"and no bridge":   {survey{queues: []surveyedQueue{{queueKey: other, ready: 1}}}, apitypes.MigrationQueue{}},
		"no counts and":   {survey{queues: []surveyedQueue{{queueKey: other, uncounted: true}}}, apitypes.MigrationQueue{}},
		"no counts in":    {survey{queues: []surveyedQueue{{queueKey: q, uncounted: true}}}, apitypes.MigrationQueue{}},
		"500 messages":    {survey{queues: []surveyedQueue{{queueKey: q, ready: 500}}}, apitypes.MigrationQueue{}},
		"holds 7":         {survey{queues: []surveyedQueue{{queueKey: q, held: 7}}}, apitypes.MigrationQueue{}},
		"may be down":     {survey{listed: map[queueKey]bool{other: true}}, apitypes.MigrationQueue{}},
		"a dead node":     {survey{down: "a dead node"}, apitypes.MigrationQueue{}},
		"delayed":         {survey{delayed: "delayed"}, apitypes.MigrationQueue{}},
		"does not answer": {survey{err: errors.New("down")}, apitypes.MigrationQueue{}},
	} {
		c.survey.began, c.queue.Vhost, c.queue.Name, c.queue.Checked = now, "/", "q", now
		f := factsOf(&c.survey, []apitypes.MigrationQueue{c.queue}, true)
		if got := f.remaining + f.uncounted; !strings.Contains(got, want) || (want == "" && got != "") {
			t.Errorf("got the reason %q, want %q", got, want)
		}
	}
}

func TestOnlyAForcedFinishGetsPastAQueueThatIsDown(t *testing.T) {
	for _, forced := range []bool{false, true} {
		now := time.Unix(1000, 0)
		w, p := watch{began: now}, position{Step: "finish", Forced: forced}
		for range 2 * emptyReadings {
			now = now.Add(time.Second)
			p, _ = w.next(p, factsOf(&survey{began: now, hasClients: true}, []apitypes.MigrationQueue{{Name: "q", Problem: "down"}}, true), time.Second)
		}
		if ended := p.Phase == phaseCleanUp; ended != forced {
			t.Errorf("with force %v, the last drain has ended: %v; want %v", forced, ended, forced)
		}
	}
}
