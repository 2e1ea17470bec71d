package pumps

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestCreditIsIssuedOnlyWhileNoMessageIsOnItsWay(t *testing.T) { synctest.Test(t, playCredit) }

func playCredit(t *testing.T) {
	grants := make(chan uint32, 8)
	c := &credit{issue: func(n uint32) error {
		grants <- n
		return nil
	}}
	ack := func() error { return c.add(1) }
	pause := func() error {
		<-time.After(creditQuiet)
		synctest.Wait()
		return nil
	}
	for _, step := range []struct {
		name string
		do   func() error
		want []uint32
	}{
		{"the prefetch", func() error { return c.add(3) }, []uint32{3}},
		{"the first message", c.use, nil},
		{"its ack", ack, nil},
		{"the second message", c.use, nil},
		{"its ack", ack, nil},
		{"the third message, which is never acked", c.use, []uint32{2}},
		{"the fourth message", c.use, nil},
		{"the fifth message", c.use, nil},
		{"its ack", ack, []uint32{1}},
		{"another ack, while the broker aborts a transfer", ack, nil},
		{"a pause", pause, []uint32{1}},
		{"another pause", pause, nil},
	} {
		err := step.do()
		var issued []uint32
		for len(grants) > 0 {
			issued = append(issued, <-grants)
		}
		if err != nil || !slices.Equal(issued, step.want) {
			t.Fatalf("after %s: issued %v (%v), want %v", step.name, issued, err, step.want)
		}
	}
}
