package report

import (
	"encoding/xml"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// prices returns a rate on loopback, and a latency and a killed leader with 2 ms between the brokers.
func prices() Prices {
	quorums := []string{"leader", "majority", "all"}
	compare := func(scenario string, delay time.Duration, reports ...Report) Comparison {
		c := Comparison{Scenario: scenario, Names: quorums}
		for i, r := range reports {
			r.Setup = Setup{Product: "MirrorMQ 1.0", Brokers: 3, Copies: 3, AckQuorum: quorums[i], Client: "Go SDK", Delay: delay}
			c.Reports = append(c.Reports, []Report{r})
		}
		return c
	}
	rate := func(n uint64) Report { return Report{Measured: time.Second, Confirmed: n} }
	confirm := func(p50 time.Duration) Report { return Report{Confirm: Latency{Count: 1, P50: p50, P99: 4 * p50}} }
	const apart = 2 * time.Millisecond
	return Prices{Size: "1024", Rate: 500, Document: Document{Machine: Machine{Cores: 2}, Comparisons: []Comparison{
		compare(FullSpeed, 0, rate(30_000), rate(20_000), rate(900)),
		compare(AtLeader, apart, confirm(300*time.Microsecond), confirm(2500*time.Microsecond), Report{LeaderMoved: true}),
		compare(KilledLeader, apart,
			Report{ConfirmGap: 5 * time.Second, Lost: 2, Problems: []string{"2 messages lost"}},
			Report{ConfirmGap: 7 * time.Second, Stalled: true}, Report{ConfirmGap: 7 * time.Second, Stalled: true}),
	}}}
}

func TestPricesAreATableWithTheirSetupAndNotes(t *testing.T) {
	var text strings.Builder
	testsupport.Must(t, prices().WriteMarkdown(&text))
	const want = `| between brokers | measure | leader | majority | all |
| --- | --- | --- | --- | --- |
| loopback | messages/s at full speed | 30,000 | 20,000 | 900 |
| 2 ms | confirm at the leader, ms | 0.30 (1.2) | 2.5 (10.0) | no confirm |
|  | pause after the leader is killed, ms | 5,000 | over 7,000 | until it is back |
|  | confirmed messages lost then | 2 | 0 | 0 |
`
	for _, part := range []string{
		want, "`MirrorMQ 1.0`, on 2 cores: 3 brokers started by bench, 3 copies, client Go SDK", "at 500 messages/s",
		"Note on all (2 ms, at the leader): the queue's leader changed", "Note on leader (2 ms, killed leader): 2 messages lost.",
	} {
		testsupport.ExpectText(t, "the table", text.String(), part)
	}
}

func TestThePictureScalesEachMeasureByItsHighestFigure(t *testing.T) {
	var picture struct {
		Bars []struct {
			Width int `xml:"width,attr"`
		} `xml:"rect"`
	}
	testsupport.Must(t, xml.Unmarshal([]byte(prices().picture()), &picture))
	want := []int{pictureBar, pictureBar * 2 / 3, pictureBar * 3 / 100, pictureBar * 3 / 25, pictureBar, pictureBar}
	bars := picture.Bars[1:] // The first is the background.
	if len(bars) != len(want) {
		t.Fatalf("the bars are %v, want the widths %v", bars, want)
	}
	for i, bar := range bars {
		if bar.Width != want[i] {
			t.Errorf("the bars are %v, want the widths %v", bars, want)
		}
	}
}

func TestThePageOfPricesNamesItsColumnsByQuorum(t *testing.T) {
	var page strings.Builder
	testsupport.Must(t, prices().WriteHTML(&page))
	for _, part := range []string{
		"<h1>The price of each ack quorum", `<img src="data:image/svg`, "<td>until it is back</td>", `<span class="key b1">majority`,
		"all: 3 brokers of MirrorMQ 1.0 started by bench, 2 ms apart, 3 copies, ack quorum all, client Go SDK",
	} {
		testsupport.ExpectText(t, "the page", page.String(), part)
	}
}
