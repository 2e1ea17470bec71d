package memdisk

import (
	"bytes"
	"io/fs"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

func TestDamageAndEarlierWritesOutlastALossOfPower(t *testing.T) {
	for seed := range uint64(20) {
		d := New(seed)
		m := d.Mount()
		durable(t, m, "/shortened", "abc")
		durable(t, m, "/removed", "d")
		must(t, write(durable(t, m, "/unsynced", "e"), 0, "f"))
		must(t, d.Damage("/shortened", func(b []byte) []byte { return b[:sectorBytes] }))
		must(t, d.Damage("/removed", func([]byte) []byte { return nil }))
		d.LosePower()

		m = d.Mount()
		for path, want := range map[string]string{"/shortened": "a", "/unsynced": "f"} {
			if got, err := files.ReadFile(m, path); err != nil || !bytes.Equal(got, sectors(want)) {
				t.Fatalf("%s has %d bytes that begin with %.1q (%v), want one sector of %s", path, len(got), got, err, want)
			}
		}
		expect(t, "damage to a removed file", d.Damage("/removed", bytes.Clone), fs.ErrNotExist)
	}
}
