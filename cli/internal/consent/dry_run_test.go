package consent

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
)

func TestALossIsDescribedAsCertainlyAsTheBrokerKnowsIt(t *testing.T) {
	for want, loss := range map[string]apitypes.Loss{
		`the length limit dead-letters about 7 of the 10 messages in queue "q", 2 of them later`: {
			Vhost: "/", Queue: "q", Cause: apitypes.LossLengthLimit, Messages: 10, Discarded: 5, Later: 2, DeadLetters: true, Estimated: true,
		},
		`the retention may delete messages in queue "s" of vhost "shop", and the broker can't tell how many`: {
			Vhost: "shop", Queue: "s", Cause: apitypes.LossRetention, Messages: 10, Unknown: true,
		},
		`the delivery limit deletes 6 of the 10 messages in queue "q", at their next return or when the leader changes`: {
			Vhost: "/", Queue: "q", Cause: apitypes.LossDeliveryLimit, Messages: 10, Later: 6,
		},
		`this deletes exchange "x" with its 1 message`: {Vhost: "/", Exchange: "x", Cause: apitypes.LossDeleted, Messages: 1, Discarded: 1},
	} {
		if got := describeLoss(loss); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
