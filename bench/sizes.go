package bench

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// Sizes is a distribution of body sizes. A range is chosen by weight, and a size is drawn uniformly
// from that range.
type Sizes []SizeRange

// SizeRange is the range of sizes from Low to High bytes, inclusive.
type SizeRange struct {
	Low, High int
	Weight    float64
}

// fixed returns a distribution with a single size.
func fixed(size int) Sizes { return Sizes{{size, size, 1}} }

// parseSizes reads one size ("1024", "1KiB"), a range ("100-4KiB") or several of
// either with weights ("100:8,1KiB-4KiB:1.5,64KiB:0.5").
func parseSizes(text string) (Sizes, error) {
	var sizes Sizes
	for part := range strings.SplitSeq(text, ",") {
		span, weight, weighted := strings.Cut(part, ":")
		low, high, ranged := strings.Cut(span, "-")
		if !ranged {
			high = low
		}
		r := SizeRange{Weight: 1}
		var errs [3]error
		r.Low, errs[0] = parseSize(low)
		r.High, errs[1] = parseSize(high)
		if weighted {
			r.Weight, errs[2] = strconv.ParseFloat(weight, 64)
		}
		if err := cmp.Or(errs[:]...); err != nil {
			return nil, fmt.Errorf("bench: sizes %q: %w", text, err)
		}
		if r.Low < 0 || r.High < r.Low || !(r.Weight > 0) {
			return nil, fmt.Errorf("bench: sizes %q: %q is not a range of sizes with a weight above 0", text, part)
		}
		sizes = append(sizes, r)
	}
	return sizes, nil
}

func parseSize(text string) (int, error) {
	n, err := bytesize.Parse(text)
	return int(n), err
}

// String returns s in the format of parseSizes.
func (s Sizes) String() string {
	parts := make([]string, len(s))
	for i, r := range s {
		parts[i] = strconv.Itoa(r.Low)
		if r.High > r.Low {
			parts[i] += "-" + strconv.Itoa(r.High)
		}
		if len(s) > 1 {
			parts[i] += ":" + strconv.FormatFloat(r.Weight, 'g', -1, 64)
		}
	}
	return strings.Join(parts, ",")
}

// Smallest returns the smallest possible size, or 0 if s is empty.
func (s Sizes) Smallest() int {
	smallest := 0
	for i, r := range s {
		if i == 0 || r.Low < smallest {
			smallest = r.Low
		}
	}
	return smallest
}

// Largest returns the largest possible size, or 0 if s is empty.
func (s Sizes) Largest() int {
	largest := 0
	for _, r := range s {
		largest = max(largest, r.High)
	}
	return largest
}

// pick draws a size.
// REQUIRES: s is not empty.
func (s Sizes) pick(random *rand.Rand) int {
	if len(s) == 1 && s[0].Low == s[0].High {
		return s[0].Low
	}
	total := 0.0
	for _, r := range s {
		total += r.Weight
	}
	at := random.Float64() * total
	for _, r := range s {
		if at -= r.Weight; at < 0 {
			return r.Low + random.IntN(r.High-r.Low+1)
		}
	}
	return s[len(s)-1].High // reached only through rounding errors
}
