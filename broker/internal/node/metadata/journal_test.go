package metadata

import (
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/model/journal"
)

func TestTheJournalDropsEntriesOnceTooManyWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.commits = 0
		var dropped uint64
		s.Journal.onUnrecorded = func(n uint64) { dropped += n }
		ctx := journal.WithRequester(t.Context(), journal.Author{User: "ann"})
		for range maxRecording + 2 {
			s.Journal.Record(ctx, journal.Entry{Kind: "queue.purged"})
		}
		if dropped != 2 {
			t.Errorf("%d entries were dropped, want 2", dropped)
		}
	})
}
