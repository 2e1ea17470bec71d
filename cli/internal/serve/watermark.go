package serve

import (
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// minWatermark is the smallest accepted memory limit. Every broker needs more than this.
const minWatermark = 1 << 20

// parseWatermark parses a share of memory (0.4, 40%) or a size, and returns the limit in bytes. The share is 0 for a
// size.
func parseWatermark(s string, total int64) (bytes int64, share float64, _ error) {
	text, percent := strings.CutSuffix(strings.TrimSpace(s), "%")
	if share, err := strconv.ParseFloat(text, 64); err == nil && (percent || share <= 1) {
		if percent {
			share /= 100
		}
		if !(share > 0 && share <= 1) {
			return 0, 0, exit.Usagef("--memory-high-watermark %s: a share must be above 0 and at most 1", s)
		}
		if total == 0 {
			return 0, 0, exit.Errorf(exit.Usage, "give a size: --memory-high-watermark 2GiB", "cannot find out how much memory this machine has")
		}
		return int64(share * float64(total)), share, nil
	}
	// A user may write 4 when meaning the share 0.4. The limit must not become 4 bytes then.
	n, err := bytesize.Parse(s)
	if err != nil || n < minWatermark {
		return 0, 0, exit.Usagef("--memory-high-watermark %q: write a share such as 0.4, or a size such as 2GiB", s)
	}
	return n, 0, nil
}
