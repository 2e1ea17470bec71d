package apicommands

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mattn/go-runewidth"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// crowded returns the text blocks of a status display that is too large for a terminal.
func crowded(t *testing.T) []block {
	t.Helper()
	v := &watchedStatus{statusView: &statusView{cluster: &apitypes.Cluster{}}, at: time.Date(2026, 1, 1, 1, 0, 5, 0, time.UTC), queueCount: 50}
	for text, into := range map[string]any{clusterAnswer: v.cluster, overviewAnswer: &v.overview, nodesAnswer: &v.nodes} {
		if err := json.Unmarshal([]byte(text), into); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 50 {
		v.queues = append(v.queues, apitypes.Queue{Vhost: "/", Name: fmt.Sprintf("a.long.name.that.services.make.for.their.queues.队列.\x1b.%d", i), Node: "b1", State: "running"})
	}
	return v.blocks()
}

func TestAPictureFitsAnyTerminal(t *testing.T) {
	blocks := crowded(t)
	for _, width := range []int{0, 1, 2, 9, 25, 40, 79, 80, 132, 250} {
		for _, height := range []int{0, 1, 2, 5, 8, 12, 16, 24, 25, 70, 100} {
			picture := fit(blocks, ui.Size{Width: width, Height: height})
			if len(picture) > height {
				t.Fatalf("terminal %d×%d: the picture has %d lines, want no more than the height", width, height, len(picture))
			}
			for _, l := range picture {
				if runewidth.StringWidth(l.text) > width || strings.ContainsAny(l.text, "\n\x1b") {
					t.Fatalf("%d×%d: line %q is too wide or has control characters", width, height, l.text)
				}
			}
		}
	}
}

func TestASmallTerminalShowsTheMostImportantRows(t *testing.T) {
	var got strings.Builder
	for _, l := range fit(crowded(t), ui.Size{Width: 80, Height: 24}) {
		got.WriteString(l.text + "\n")
	}
	const want = `1 promotion unclean: confirmed messages may be lost
MirrorMQ 1.2.3 at b1, 01:00:05
Messages  1,234 ready, 5 unacknowledged
Rates     publish 10/s, confirm 0/s, deliver 0/s, ack 0/s
Changing  b2 joins
Clients   1 connection, 3 consumers
b1  memory 1.0 MiB of 2.0 MiB, disk 1 B free of 2 B that it needs

BROKER  STATE  FOR   BACKBONE
b3      DOWN   5s    h:3
b1      up     1h0m  h:1
b2      up     1m5s  h:2

GROUP  OF        LEADER       MIRRORS                    HERE               TERM
2      queues    NONE         none                       no copy            4
0      topology  b1           b2 lacks 1,200, b3 SILENT  leader             3
1      queues    b2 (for b3)  ask b2                     follower, lacks 3  4

QUEUE                             READY  UNACKED  CONSUMERS  IN/S  OUT/S  LEADER
"a.long.name.that.ser…列.\x1b.0"  0      0        0          0     0      b1
"a.long.name.that.ser…列.\x1b.1"  0      0        0          0     0      b1
"a.long.name.that.ser…列.\x1b.2"  0      0        0          0     0      b1
… 47 more
… 2 promotions
`
	if got.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", got.String(), want)
	}
}

func TestAPictureIsPaintedOverTheLastOne(t *testing.T) {
	picture := []pictureLine{{"full", ui.AlarmMark}, {"abc", ""}}
	for height, want := range map[int]string{
		2: toTopLeft + "\x1b[1;31mfull\x1b[0m\r\nabc" + ui.ClearLine, // No final newline: it would scroll the screen.
		3: toTopLeft + "\x1b[1;31mfull\x1b[0m\r\nabc" + ui.ClearLine + "\r\n" + clearBelow,
	} {
		if got := paint(picture, ui.Size{Width: 4, Height: height}, true); got != want {
			t.Errorf("terminal of %d lines: got %q, want %q", height, got, want)
		}
	}
}
