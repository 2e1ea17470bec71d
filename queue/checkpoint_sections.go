package queue

// In a checkpoint, a queue ends with one section for each optional feature that has state in that
// queue. So a queue pays nothing for the features that it doesn't use.

// section is a snapshot of one feature's state in one queue. Later entries don't change it.
type section interface {
	tag() byte
	append(out *blockWriter, b []byte) []byte
}

// These constants are the tags of the sections. Never reuse a tag.
const (
	endOfSections = iota
	sectionDelayed
	sectionRetries
	sectionDeduplication
	sectionOrderKeys
	sectionTracked
	sectionStream
	sectionStreamEpochs
	sectionFence        = 8
	sectionAnnotations  = 9
	sectionStreamCut    = 10
	sectionAges         = 11
	sectionRaisedLimits = 12
	sectionStreamJumps  = 13
)

// snapshotSections returns the queue's sections in the order of their tags.
func (q *queueState) snapshotSections() (sections []section) {
	if q.delayed != nil {
		sections = append(sections, q.delayed.snapshot())
	}
	if r := q.retries; r != nil {
		sections = append(sections, &retriesImage{imageOf(&r.acquired), imageOf(&r.ends)})
	}
	if q.hasKeys() {
		sections = append(sections, q.snapshotKeys())
	}
	if hashes := imageOf(q.orderKeys); hashes.count > 0 {
		sections = append(sections, orderKeysSection{hashes})
	}
	// This is the record of tracked publishes. The record of dead letters is stored before the sections.
	if r := &q.received[publishers]; !r.empty() {
		sections = append(sections, &trackedSection{r.clone()})
	}
	if q.stream != nil {
		sections = append(sections, q.stream.snapshot())
		if epochs := q.stream.snapshotEpochs(); epochs != nil {
			sections = append(sections, epochs)
		}
	}
	// The fence holds the epoch of the queue's latest relocation, and whether the queue is sealed: see handover.go.
	if q.fence.epoch != 0 {
		sections = append(sections, q.fence)
	}
	if q.annotations != nil {
		sections = append(sections, &annotationsImage{imageOf(&q.annotations.byID)})
	}
	if q.stream != nil && q.stream.Cut > 0 {
		sections = append(sections, streamCutSection(q.stream.Cut))
	}
	if q.ages != nil {
		sections = append(sections, agesSection{imageOf(q.ages)})
	}
	if q.raised != (raisedLimits{}) {
		sections = append(sections, q.raised)
	}
	if q.stream != nil && q.stream.jumps != "" {
		sections = append(sections, jumpsSection(q.stream.jumps))
	}
	return sections
}

func appendSections(out *blockWriter, b []byte, sections []section) []byte {
	for _, s := range sections {
		b = s.append(out, append(out.flush(b), s.tag()))
	}
	return append(out.flush(b), endOfSections)
}

// restoreSections reads what appendSections wrote.
func (m *Machine) restoreSections(in *blockReader, q *queueState) {
	for previous := uint64(0); !in.failed(); {
		tag := in.uvarint()
		if tag != endOfSections && tag <= previous {
			in.fail("order of sections")
			return
		}
		previous = tag
		switch tag {
		case endOfSections:
			// The time at which a stream's segments expire depends on two of the sections, so it is computed last.
			m.streams.restoreTrimDue(q)
			return
		case sectionDelayed:
			m.delays.restore(in, q)
		case sectionRetries:
			m.retrier.restore(in, q)
		case sectionDeduplication:
			m.keys.restore(in, q)
		case sectionOrderKeys:
			q.restoreOrderKeys(in)
		case sectionTracked:
			q.received[publishers].restore(in)
		case sectionStream:
			q.restoreStream(in)
		case sectionStreamEpochs:
			q.restoreStreamEpochs(in)
		case sectionFence:
			q.fence.restore(in)
		case sectionAnnotations:
			m.annotator.restore(in, q)
		case sectionStreamCut:
			q.restoreCut(in)
		case sectionAges:
			q.restoreAges(in)
		case sectionRaisedLimits:
			q.raised.restore(in)
		case sectionStreamJumps:
			restoreJumps(q, in)
		default:
			in.fail("tag of a section")
		}
	}
}
