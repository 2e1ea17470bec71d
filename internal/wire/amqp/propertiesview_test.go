package amqp

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

func TestAViewOfPropertiesEncodesWhatItLoaded(t *testing.T) {
	var view PropertiesView
	for seed := range uint64(500) {
		p := randomProperties(rand.New(rand.NewPCG(seed, 0)))
		raw := RawProperties(p.Append(nil))
		view.Load(raw)
		if got := view.Append(nil); !bytes.Equal(got, raw) {
			t.Fatalf("seed %d: got %x, want %x", seed, got, raw)
		}
		if got, ok := view.Get(FlagAppID); string(got) != p.AppID || ok != (p.Present&FlagAppID != 0) {
			t.Fatalf("seed %d: app_id is %q, %t, want %q", seed, got, ok, p.AppID)
		}
		view.Load(raw[:len(raw)-1])
		if p.Present != 0 && view.Present != p.Present&(p.Present-1) {
			t.Fatalf("seed %d: without the last byte the flags are %x, want all of %x but the last", seed, view.Present, p.Present)
		}
	}
}
