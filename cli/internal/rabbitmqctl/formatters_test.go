package rabbitmqctl

import (
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
)

func TestTextStaysTextInCSV(t *testing.T) {
	for text, want := range map[string]string{
		"":           `""`,
		`a-b="c",\d`: `"a-b=""c"",\d"`,
		"-1.5":       `"-1.5"`,
		"-1+1":       `"'-1+1"`,
		"+A1":        `"'+A1"`,
		"@SUM(A1)":   `"'@SUM(A1)"`,
		" =1":        `"' =1"`,
		"＝1":         `"'＝1"`,
		"\t=1":       `"\t=1"`,
		"\r\n=1":     `"\u000d\n=1"`,
	} {
		if got := spreadsheetCell(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestOnlyRawCSVHasTheRawNames(t *testing.T) {
	t.Setenv("MIRRORMQ_API", clitest.FakeAPI(t, map[string]string{"/api/queues/%2F": `[{"name":"=1+1"},{"name":"a\u001b[2J"}]`}))
	run(t, "rabbitmqctl list_queues name --formatter csv").WantOut(t, "\"name\"\n\"'=1+1\"\n\"a\\u001b[2J\"\n")
	run(t, "rabbitmqctl list_queues name --formatter raw_csv").WantOut(t, "\"name\"\n\"=1+1\"\n\"a\x1b[2J\"\n")
}
