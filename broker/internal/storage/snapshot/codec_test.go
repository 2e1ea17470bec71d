package snapshot

import "testing"

func FuzzTransfer(f *testing.F) {
	head := appendHead(nil, kindEntries, 1, 2)
	f.Add(append(head, 1, 2, 0, 3, 'a', 'b', 'c'))
	f.Add(appendHead(nil, kindEnd, 1, 2))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := parseMessage(b)
		if err != nil {
			return
		}
		_, _ = parseOffer(m.rest)
		_, _, _ = parseAnswer(m.rest)
		_, _, _ = parseEnd(m.rest)
		entries, err := parseEntries(m.rest)
		if err != nil {
			return
		}
		var again []byte
		for i := range entries {
			again = append(appendEntryHead(again, &entries[i]), entries[i].Payload...)
		}
		if parsed, err := parseEntries(again); err != nil || len(parsed) != len(entries) {
			t.Fatalf("after encoding and parsing again (error: %v), %d entries became %d, want the same number", err, len(entries), len(parsed))
		}
	})
}
