package procstat

import (
	"slices"
	"testing"
)

func TestOnlyTrafficBetweenTwoBrokersCounts(t *testing.T) {
	// The connections: brokers 0 and 1; brokers 0 and 2, one way; broker 0 and a client; broker 2 and its child.
	const list = `ESTAB 0 0 127.0.0.1:1 127.0.0.1:2 users:(("a",pid=10,fd=3)) bytes_received:100 segs_in:9 data_segs_in:1
ESTAB 0 0 127.0.0.1:2 127.0.0.1:1 users:(("b",pid=11,fd=3)) bytes_received:200 segs_in:9 data_segs_in:2 send 1bps
ESTAB 0 0 127.0.0.1:1 127.0.0.1:3 users:(("a",pid=10,fd=4)) bytes_received:400 data_segs_in:4
ESTAB 0 0 127.0.0.1:3 127.0.0.1:1 users:(("c",pid=13,fd=3)) bytes_sent:400 data_segs_out:4
ESTAB 0 0 127.0.0.1:4 127.0.0.1:5 users:(("a",pid=10,fd=5)) bytes_received:800 data_segs_in:8
ESTAB 0 0 127.0.0.1:5 127.0.0.1:4 users:(("client",pid=99,fd=3)) bytes_received:800 data_segs_in:8
ESTAB 0 0 127.0.0.1:6 127.0.0.1:7 users:(("c",pid=12,fd=3)) bytes_received:800 data_segs_in:8
ESTAB 0 0 127.0.0.1:7 127.0.0.1:6 users:(("c",pid=13,fd=4)) bytes_received:800 data_segs_in:8
`
	got := trafficIn(list, map[int]int{10: 0, 11: 1, 12: 2, 13: 2}, 3)
	want := []Traffic{{7, 700}, {3, 300}, {4, 400}}
	if !slices.Equal(got, want) {
		t.Errorf("the brokers' traffic is %v, want %v", got, want)
	}
}
