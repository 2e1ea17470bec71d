package metrics

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// documented returns each metric's type and labels by its name. TestTheReferenceIsCurrent keeps the page true.
func documented(t *testing.T) map[string][]string {
	page, err := os.ReadFile("../../../../docs/reference/metrics.md")
	testsupport.Must(t, err)
	plain := strings.NewReplacer("`", "", ",", "")
	metrics := map[string][]string{}
	for row := range strings.Lines(string(page)) {
		if !strings.HasPrefix(row, "| `") {
			continue
		}
		cells := strings.Split(plain.Replace(row), "|")
		for name := range strings.FieldsSeq(cells[1]) {
			metrics[name] = strings.Fields(cells[2] + cells[3])
		}
	}
	return metrics
}

func TestReleasedMetricsKeepTheirTypesAndLabels(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	testsupport.Must(t, err)
	metrics := documented(t)
	for line := range strings.Lines(string(released)) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		has := metrics[words[0]]
		if slices.ContainsFunc(words[1:], func(word string) bool { return !slices.Contains(has, word) }) {
			t.Errorf("the metric %s has the type and the labels %q, want %q as released", words[0], has, words[1:])
		}
	}
}
