package tracing

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// A trace's stream has two kinds of records. A step has a fingerprint, which is the same in all steps of a message.
// A mark reports a gap, which is a period whose steps may be missing.

const (
	// recentSteps is how many of the newest steps Query.Recent selects. It is also how far a search reads back from
	// Query.From, to find the start of its stories.
	recentSteps = 20_000
	// stride is how many steps findMatches reads at a time.
	stride = 10_000
	// maxSteps and maxBundleBytes bound the steps that a search keeps for one fingerprint, in count and in bytes.
	maxSteps, maxBundleBytes = 400, 128 << 10
)

// search reads a stream twice. First it goes backwards until it has matches for enough fingerprints. Then it goes
// forwards, and collects all steps with these fingerprints. There is no index, because it would make the recording
// of each step more expensive.
//
// One search returns one page of results. For example, Query.Count is 2, and these steps match the query:
//
//	position   500   600   700   800   900
//	message    X     Z     X     Y     X
//
// The search then takes these steps:
//
//  1. findMatches goes backwards, and creates bundles for X and Y. Z would be a third, so it stops there, and
//     returns 601. The page covers the positions from 601 on.
//  2. collect goes forwards, and puts the steps of X and Y into their bundles, whether they match or not.
//  3. matchingPaths splits each bundle into the paths of single messages. run tells their stories, newest first, and
//     reports 601 as the Query.Before of the next page.
//
// The next page creates bundles for Z and X. But it shows only Z, because X's newest match, 900, is not on that page.
type search struct {
	Query
	rights  rights
	scan    scanner
	exists  func(queue string) bool
	bundles map[uint64]*bundle // by fingerprint
	gaps    gaps
	// known holds the gaps that have no record in the stream: unreachable brokers, and a pause for lack of disk
	// space.
	known []apitypes.TraceGap
	// selectedID is the id in the trace's filter, if the option AnyID lets it match an MQTT client's id as well as a
	// message's ids. Otherwise it is "".
	selectedID string
}

// bundle holds the steps around the newest match of one fingerprint. They belong to one message, or to equal ones.
type bundle struct {
	match   uint64 // the position of that newest match
	steps   []*record
	bytes   int
	omitted int    // the steps that were left out because the bundle was full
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
	s.bundles, s.gaps = map[uint64]*bundle{}, gaps{}
	searched, err := s.findMatches() // This page of results covers the positions from "searched" up to Before.
	if err != nil {
		return found, err
	}
	from := s.From
	if len(s.bundles) > 0 { // The stories of the matches may begin before From.
		from -= min(from-first, recentSteps)
	}
	if err := s.scan(from, end, nil, s.collect); err != nil {
		return found, err
	}
	s.gaps.finish(s.known)
	paths := s.matchingPaths(searched)
	if len(paths) > s.Count { // A bundle of equal messages gives several paths.
		paths = paths[:s.Count]
		searched = paths[s.Count-1].match
	}
	if searched > s.From {
		found.Before = &searched // The next page of results continues there.
	}
	for _, p := range paths {
		found.Stories = append(found.Stories, s.storyOf(p))
	}
	found.Gaps = s.gaps.list()
	return found, s.rights.err
}

func (s *search) storyOf(p *path) apitypes.Story {
	story := tell(p, &s.rights, s.exists)
	story.Gaps = s.gaps.touching(p)
	if more := len(story.Gaps) - maxStoryGaps; more > 0 {
		story.Gaps = story.Gaps[:maxStoryGaps]
		story.Notes = append(story.Notes, fmt.Sprintf("Its steps may also be missing in %d of the later gaps.", more))
	}
	// If the selected id is none of the message's own ids, the trace has matched it by a client's id.
	ids := p.steps[0].IDs()
	ids.Client = nil
	if s.selectedID != "" && !ids.Include(s.selectedID) {
		story.Notes = append(story.Notes, "This trace follows a client, so it lacks the steps of queues and of other clients.")
	}
	return story
}

// parse reads a record. It blanks another user's client id, so that a search can't probe for that id.
func (s *search) parse(r *record, position uint64, encoded []byte) error {
	err := r.parse(position, encoded)
	if r.Client != "" && !s.rights.Owns(r.User) {
		r.Client = ""
	}
	return err
}

// findMatches is the first pass. It reads backwards, and creates a bundle for each matching fingerprint, up to
// Query.Count bundles. It returns how far back it has got: each match from that position up to Query.Before has a
// bundle.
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
			if s.bundles[m.fingerprint] != nil {
				continue
			}
			if len(s.bundles) == s.Count {
				return m.position + 1, nil
			}
			s.bundles[m.fingerprint] = &bundle{match: m.position}
		}
		before = from
	}
	return s.From, nil
}

// collect is the second pass, and is called for each record. It has two independent jobs:
//
//   - It notes the gaps that records from Query.From on report, whichever message they belong to. A mark may report
//     one. So does any record with dropped > 0: its broker has dropped that many steps before it.
//   - It adds a step to the bundle of its fingerprint, if there is one and the viewer may see the step. A viewer who
//     may see a publish may also see its refusal.
//
// Most records serve neither job, and are skipped without being parsed.
func (s *search) collect(position uint64, encoded []byte, dropped uint64) error {
	fingerprint := fingerprintOf(encoded)
	b := s.bundles[fingerprint]
	if b == nil && fingerprint != 0 && dropped == 0 { // A mark has the fingerprint 0.
		return nil
	}
	r := new(record)
	if err := s.parse(r, position, encoded); err != nil {
		return err
	}
	// An interruption is a mark which says that a broker has started, has lost a lead, or was unreachable.
	if position >= s.From && (dropped > 0 || r.isInterruption()) {
		s.gaps.note(r, dropped)
	}
	mayShow := func() bool { return s.rights.maySee(r) || slices.ContainsFunc(b.steps, r.refuses) }
	if b == nil || r.isMark() || !mayShow() {
		return s.rights.err // nil unless a permission check has got no answer
	}
	if b.body == "" && s.rights.maySeeBody(r) {
		b.body = string(r.Body)
	}
	// Both fields point into the scanner's buffer, which the next read overwrites.
	r.Body, r.headers = nil, bytes.Clone(r.headers)
	b.add(r)
	return nil
}

// add appends a step. A full bundle should keep the steps on both sides of its match. So it drops its oldest steps until
// the match is in the middle, and from then on omits the new steps.
//
// For example, a fingerprint has 2000 small steps, and the 1000th is the match. The bundle ends up with the 400 steps
// from the 800th to the 1199th, and counts the other 1600 as omitted.
func (b *bundle) add(r *record) {
	for len(b.steps) >= maxSteps || b.bytes > maxBundleBytes {
		b.omitted++
		if b.steps[len(b.steps)/2].position >= b.match {
			return
		}
		b.bytes -= b.steps[0].bytes
		b.steps[0] = nil
		b.steps = b.steps[1:]
	}
	b.steps = append(b.steps, r)
	b.bytes += r.bytes
}

// matchingPaths returns the paths whose newest match lies between the position "searched" and Query.Before, newest
// first. A path with matches on several pages of results thus appears on only one.
func (s *search) matchingPaths(searched uint64) (paths []*path) {
	for _, b := range s.bundles {
		for _, p := range assemblePaths(b) {
			matches := false
			for _, r := range p.steps {
				if s.matches(r) {
					p.match, matches = max(p.match, r.position), true
				}
			}
			if matches && p.match >= searched && p.match < s.Before {
				paths = append(paths, p)
			}
		}
	}
	base.Sort(paths, func(a, b *path) int { return cmp.Compare(b.match, a.match) })
	return paths
}
