package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAnEntryChangesAdmissionsIfAnyOfItsSubmissionsDoes(t *testing.T) {
	admit, skip, other := AppendAdmit(nil, "b1", 7), AppendSkip(nil, "b1"), AppendDeleteVhost(nil, "v")
	for _, c := range []struct {
		name        string
		submissions [][]byte
		want        bool
	}{
		{"an admission", [][]byte{admit}, true},
		{"a skip", [][]byte{skip}, true},
		{"a skip between others", [][]byte{other, skip, other}, true},
		{"a skip after a submission without ops", [][]byte{nil, skip}, true},
		{"other ops", [][]byte{other, other}, false},
		{"no submission", nil, false},
	} {
		payload := AppendBatch(nil, 1)
		for i, ops := range c.submissions {
			payload = AppendSubmission(payload, entry.SessionID(1<<40), uint64(300+i), ops)
		}
		if got := ChangesAdmissions(payload); got != c.want {
			t.Errorf("an entry with %s changes admissions: %t, want %t", c.name, got, c.want)
		}
	}
}
