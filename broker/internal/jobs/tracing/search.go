package tracing

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// recentSteps is how far a search reads back from Query.From, to find the start of its stories.
	recentSteps = 20_000
	// stride is how many steps the search for matches takes at a time, on its way backwards.
	stride = 10_000
	// maxSteps and maxGroupBytes bound a group.
	maxSteps, maxGroupBytes = 400, 128 << 10
)

// search reads a stream twice. First it goes backwards until it has matches for enough fingerprints. Then it
// goes forwards, and collects all steps with these fingerprints. An index would cost each recorded step more.
type search struct {
	Query
	rights rights
	scan   scanner
	exists func(queue string) bool
	groups map[uint64]*group // by fingerprint
	gaps   gaps
	// known holds the gaps that the stream lacks. selectedID is the trace's own condition, if that is any id.
	known      []apitypes.TraceGap
	selectedID string
}

// group holds the steps around the newest match of one fingerprint. They belong to one message, or to equal ones.
type group struct {
	match   uint64 // its position
	steps   []*record
	bytes   int
	omitted int
	body    string // from a step whose body the viewer may see
}

// run searches a stream that has the positions first <= position < end.
func (s *search) run(first, end uint64) (apitypes.Stories, error) {
	found := apitypes.Stories{Stories: []apitypes.Story{}, End: end, Steps: end - first, Removed: first}
	if s.Recent {
		s.From = max(s.From, end-min(end, recentSteps))
	}
	s.From = min(max(s.From, first), end)
	s.Before = min(cmp.Or(s.Before, end), end)
	s.groups, s.gaps = map[uint64]*group{}, gaps{}
	searched, err := s.findMatches()
	if err != nil {
		return found, err
	}
	from := s.From
	if len(s.groups) > 0 {
		from -= min(from-first, recentSteps)
	}
	if err := s.scan(from, end, nil, s.collect); err != nil {
		return found, err
	}
	s.gaps.finish(s.known)
	ways := s.matchingWays(searched)
	if len(ways) > s.Count {
		ways = ways[:s.Count]
		searched = ways[s.Count-1].match
	}
	if searched > s.From {
		found.Before = &searched
	}
	for _, w := range ways {
		found.Stories = append(found.Stories, s.storyOf(w))
	}
	found.Gaps = s.gaps.list()
	return found, s.rights.err
}

func (s *search) storyOf(w *way) apitypes.Story {
	story := tell(w, &s.rights, s.exists)
	story.Gaps = s.gaps.touching(w)
	if more := len(story.Gaps) - maxStoryGaps; more > 0 {
		story.Gaps = story.Gaps[:maxStoryGaps]
		story.Notes = append(story.Notes, fmt.Sprintf("Its steps may also be missing in %d of the later gaps.", more))
	}
	ids := w.steps[0].IDs()
	ids.Client = nil
	if s.selectedID != "" && !ids.Include(s.selectedID) {
		story.Notes = append(story.Notes, "This trace follows a client, so it lacks the steps of queues and of other clients.")
	}
	return story
}

// parse hides another user's client id, so that no search can match it.
func (s *search) parse(r *record, position uint64, encoded []byte) error {
	err := r.parse(position, encoded)
	if r.Client != "" && !s.rights.Owns(r.User) {
		r.Client = ""
	}
	return err
}

// findMatches creates the groups. It returns the position from which all matches have one.
func (s *search) findMatches() (uint64, error) {
	type match struct{ position, fingerprint uint64 }
	var matches []match
	var r record
	visit := func(position uint64, encoded []byte, _ uint64) error {
		err := s.parse(&r, position, encoded)
		if err == nil && s.matches(&r) && s.rights.maySee(&r) {
			matches = append(matches, match{position, r.Fingerprint})
		}
		return cmp.Or(err, s.rights.err)
	}
	for before := s.Before; before > s.From; {
		from := before - min(before-s.From, stride)
		matches = matches[:0]
		if err := s.scan(from, before, s.needles(), visit); err != nil {
			return 0, err
		}
		for _, m := range slices.Backward(matches) {
			if s.groups[m.fingerprint] != nil {
				continue
			}
			if len(s.groups) == s.Count {
				return m.position + 1, nil
			}
			s.groups[m.fingerprint] = &group{match: m.position}
		}
		before = from
	}
	return s.From, nil
}

// collect is the visitor of the second pass.
func (s *search) collect(position uint64, encoded []byte, dropped uint64) error {
	fingerprint := fingerprintOf(encoded)
	g := s.groups[fingerprint]
	if g == nil && fingerprint != 0 && dropped == 0 {
		return nil
	}
	r := new(record)
	if err := s.parse(r, position, encoded); err != nil {
		return err
	}
	if position >= s.From && (dropped > 0 || r.isInterruption()) {
		s.gaps.note(r, dropped)
	}
	if g == nil || r.isMark() || (!s.rights.maySee(r) && !slices.ContainsFunc(g.steps, r.refuses)) {
		return s.rights.err
	}
	if g.body == "" && s.rights.maySeeBody(r) {
		g.body = string(r.Body)
	}
	r.Body, r.headers = nil, bytes.Clone(r.headers)
	g.add(r)
	return nil
}

// add makes room by omitting the oldest steps, until the match is in the middle.
func (g *group) add(r *record) {
	for len(g.steps) >= maxSteps || g.bytes > maxGroupBytes {
		g.omitted++
		if g.steps[len(g.steps)/2].position >= g.match {
			return
		}
		g.bytes -= g.steps[0].bytes
		g.steps[0] = nil
		g.steps = g.steps[1:]
	}
	g.steps = append(g.steps, r)
	g.bytes += r.bytes
}

// matchingWays returns the ways whose newest match lies in the searched part, newest first. So the next page
// does not repeat them.
func (s *search) matchingWays(searched uint64) (ways []*way) {
	for _, g := range s.groups {
		for _, w := range weave(g) {
			matches := false
			for _, r := range w.steps {
				if s.matches(r) {
					w.match, matches = max(w.match, r.position), true
				}
			}
			if matches && w.match >= searched && w.match < s.Before {
				ways = append(ways, w)
			}
		}
	}
	base.Sort(ways, func(a, b *way) int { return cmp.Compare(b.match, a.match) })
	return ways
}
