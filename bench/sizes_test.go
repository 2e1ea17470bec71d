package bench

import (
	"math/rand/v2"
	"testing"
)

func TestParseSizesRoundTrip(t *testing.T) {
	for _, text := range []string{"1024", "100-4096", "100:8,1024-4096:1.5,65536:0.5"} {
		sizes, err := parseSizes(text)
		if err != nil || sizes.String() != text {
			t.Errorf("ParseSizes(%q) = %q, %v, want the same text", text, sizes, err)
		}
	}
	for text, want := range map[string]string{"1KiB": "1024", "100-4KiB:8,64k:0.5": "100-4096:8,65536:0.5", "1MB": "1000000"} {
		sizes, err := parseSizes(text)
		if err != nil || sizes.String() != want {
			t.Errorf("ParseSizes(%q) = %q, %v, want %q", text, sizes, err, want)
		}
	}
	for _, text := range []string{"", "1x", "5-3", "1KiB-5", "100:0", "100:-1", "100:NaN", "-5", "1,,2"} {
		if sizes, err := parseSizes(text); err == nil {
			t.Errorf("%q: accepted as %v, want an error", text, sizes)
		}
	}
}

func TestSizesAreDrawnByTheirWeights(t *testing.T) {
	sizes, err := parseSizes("100:9,1000-2000:1")
	if err != nil {
		t.Fatal(err)
	}
	if sizes.Smallest() != 100 || sizes.Largest() != 2000 {
		t.Errorf("the sizes range from %d to %d, want 100 to 2000", sizes.Smallest(), sizes.Largest())
	}
	random, small := rand.New(rand.NewPCG(1, 2)), 0
	for range 10_000 {
		switch size := sizes.pick(random); {
		case size == 100:
			small++
		case size < 1000 || size > 2000:
			t.Fatalf("drew size %d, want 100, or 1000 to 2000", size)
		}
	}
	if small < 8800 || small > 9200 {
		t.Errorf("%d of 10000 sizes are small, want about 9000", small)
	}
}
