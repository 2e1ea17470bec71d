package amqp

import (
	"bytes"
	"testing"
)

func TestOnlyHiddenPropertiesAreTakenAndPutBack(t *testing.T) {
	seen := Properties{ContentType: "\x00", DeliveryMode: 2, UserID: "ann"}
	whole := seen
	whole.Present, whole.ClusterID = FlagPriority|FlagHeaders|FlagAppID, "east"
	plain, want := RawProperties(seen.Append(nil)), RawProperties(whole.Append(nil))

	if hidden := plain.Hidden(); hidden != nil {
		t.Errorf("properties with values have the hidden ones %q", hidden)
	}
	if got := plain.AppendWithHidden(nil, want.Hidden()); !bytes.Equal(got, want) {
		t.Errorf("the properties came back as %q, want %q", got, want)
	}
	forged := Properties{Present: FlagExpiration | FlagDeliveryMode, UserID: "root", ReplyTo: "q", Headers: Table{"a": true}}
	for _, from := range [][]byte{forged.Append(nil), {0xff}, nil} {
		if got := plain.AppendWithHidden(nil, from); !bytes.Equal(got, plain) {
			t.Errorf("%q changed the properties to %q", from, got)
		}
	}
}
