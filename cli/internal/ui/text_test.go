package ui

import (
	"bytes"
	"os"
	"testing"
	"time"
)

func TestOutputIsPlainWithoutATerminal(t *testing.T) {
	var b bytes.Buffer
	if err := Table(&b, []string{"A", "LONG"}, [][]string{{"1", "2"}, {"333", "4"}}); err != nil {
		t.Fatal(err)
	}
	if got, want := b.String(), "A    LONG\n1    2\n333  4\n"; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestAsTypedUsesTheInvokedProgramName(t *testing.T) {
	called := os.Args[0]
	defer func() { os.Args[0] = called }()
	os.Args[0] = "./mirrormq"
	for text, want := range map[string]string{
		"see mirrormq queue list, or `mirrormq status`": "see ./mirrormq queue list, or `./mirrormq status`",
		"./mirrormq cluster":                            "./mirrormq cluster",
		"/var/lib/mirrormq is a directory":              "/var/lib/mirrormq is a directory",
	} {
		if got := AsTyped(text); got != want {
			t.Errorf("AsTyped(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestProgressLine(t *testing.T) {
	for _, c := range []struct {
		n, total int64
		width    int
		want     string
	}{
		{600, 1000, 80, "[==================            ]  60%  600/1,000  300/s  1s left"},
		{1000, 1000, 80, "[==============================] 100%  1,000/1,000  500/s"},
		{600, 1000, 50, "[=========       ]  60%  600/1,000  300/s  1s left"},
		{600, 1000, 38, "[======     ]  60%  600/1,000  1s left"},
		{600, 1000, 25, "[====   ]  60%  600/1,000"},
		{600, 1000, 19, "[=======     ]  60%"},
		{600, 1000, 9, " 60%"},
		{12_345_678, 100_000_000, 39, "[        ]  12%  12,345,678/100,000,000"},
		{1000, 0, 80, "1,000 messages  500/s"},
	} {
		if got := ProgressLine(c.n, c.total, 2*time.Second, c.width); got != c.want {
			t.Errorf("the line for %d of %d messages in %d columns is %q, want %q", c.n, c.total, c.width, got, c.want)
		}
	}
}

func TestNames(t *testing.T) {
	for name, want := range map[string]string{"a.b": "a.b", "": "''", "a b": "'a b'", "it's": `'it'\''s'`, "#": "'#'", "$x": "'$x'", "'\x1b[1m\"": `$'\'\x1b[1m\"'`, "b1=h:1,b2=h:2": "b1=h:1,b2=h:2"} {
		if got := ShellWord(name); got != want {
			t.Errorf("ShellWord(%q) = %s, want %s", name, got, want)
		}
	}
	for name, want := range map[string]string{"a b": "a b", "": `""`, "a\x1b[1m": `"a\x1b[1m"`} {
		if got := PrintableName(name); got != want {
			t.Errorf("PrintableName(%q) = %s, want %s", name, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", -1234567: "-1,234,567"} {
		if got := Thousands(n); got != want {
			t.Errorf("Thousands(%d) = %s, want %s", n, got, want)
		}
	}
}
