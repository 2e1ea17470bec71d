// Package bytesize parses and formats human-readable byte sizes.
package bytesize

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// units lists the suffixes of sizes with their factors, longest suffix first.
var units = []struct {
	suffix string
	factor float64
}{
	{"kib", 1 << 10}, {"mib", 1 << 20}, {"gib", 1 << 30}, {"tib", 1 << 40},
	{"kb", 1e3}, {"mb", 1e6}, {"gb", 1e9}, {"tb", 1e12},
	{"k", 1 << 10}, {"m", 1 << 20}, {"g", 1 << 30}, {"t", 1 << 40}, {"b", 1},
}

// Parse parses a size such as 4096, 16MiB, 1.5GB or 64k. Units like KB are powers of 1000; units
// like KiB and K are powers of 1024. Case and spaces are ignored. The error shows valid examples.
func Parse(s string) (int64, error) {
	number, factor := strings.ToLower(strings.TrimSpace(s)), 1.0
	for _, u := range units {
		if rest, ok := strings.CutSuffix(number, u.suffix); ok {
			number, factor = strings.TrimSpace(rest), u.factor
			break
		}
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || f < 0 || math.IsNaN(f) || f*factor >= math.MaxInt64 {
		return 0, fmt.Errorf("%q is not a size; write it like 4096, 64KiB, 16MiB or 2GB", s)
	}
	return int64(f * factor), nil
}

// Format returns a human-readable size with at most four digits, such as 1.5 GiB.
func Format(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	f, unit := float64(n)/1024, "KiB"
	for _, next := range []string{"MiB", "GiB", "TiB"} {
		if f < 1024 {
			break
		}
		f, unit = f/1024, next
	}
	if f >= 100 {
		return fmt.Sprintf("%.0f %s", f, unit)
	}
	return fmt.Sprintf("%.1f %s", f, unit)
}
