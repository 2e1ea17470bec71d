package bytesize

import "testing"

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "4096": 4096, "1KiB": 1024, "1k": 1024, "1kb": 1000, "16MiB": 16 << 20, "1.5 GiB": 3 << 29, "2GB": 2e9, "7B": 7,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "x", "-1", "1XB", "NaN", "1e30", "MiB", "inf"} {
		if n, err := Parse(text); err == nil {
			t.Errorf("%q was parsed as %d, want an error", text, n)
		}
	}
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 200 << 20: "200 MiB", 1 << 50: "1024 TiB"} {
		if got := Format(n); got != want {
			t.Errorf("Format(%d) = %s, want %s", n, got, want)
		}
	}
}
