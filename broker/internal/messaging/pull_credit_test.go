package messaging

import (
	"math"
	"testing"
)

func TestCreditCountsTheDeliveriesOnTheirWay(t *testing.T) {
	for _, c := range []struct {
		name                    string
		sent, seen, given, want uint32
	}{
		{"none is on its way", 7, 7, 5, 5},
		{"some are", 7, 4, 5, 2},
		{"more than the credit", 7, 0, 5, 0},
		{"the count wraps around", 1, math.MaxUint32, 5, 3},
		{"all 32 bits", 7, 6, math.MaxUint32, math.MaxUint32 - 1},
		{"the receiver is ahead", 7, 9, math.MaxUint32, math.MaxUint32},
	} {
		credit := Credit{Count: c.sent}
		credit.Set(c.seen, c.given)
		if credit.Left != c.want {
			t.Errorf("%s: the credit is %d, want %d", c.name, credit.Left, c.want)
		}
	}
}
