package streams

import (
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestARefusedDeletionOfASuperStreamKeepsItsPartitions(t *testing.T) {
	b, _, _ := start(t)
	const super = "stream/super-streams/%2f/x"
	bt.Request(t, b, bt.Guest, "PUT", super, `{"partitions":1}`, 204)
	bt.AddUser(t, b, "^x-0$", ".*", ".*", "management")
	bt.Request(t, b, "u:u", "DELETE", super, "", 401)
	if !bt.HasQueue(t, b, "x-0") {
		t.Error("the refused deletion has deleted a partition, want it kept")
	}
}

func TestThePreviewOfACutNamesOnlyTheViewersConnections(t *testing.T) {
	b, c, _ := start(t)
	declare(c)
	publish(c, 0, 4)
	bt.Next(t, readAs(t, b, "n", "first").deliveries)
	bt.AddUser(t, b, ".*", "", ".*", "management")
	for as, want := range map[string]bool{bt.Guest: true, "u:u": false} {
		preview := bt.Request(t, b, as, "POST", cutPath+"?dry-run=1", `{"offset":5}`, 200)
		if named := strings.Contains(preview, "127.0.0.1"); named != want {
			t.Errorf("the preview for %s names guest's connection: %t, want %t: %s", as, named, want, preview)
		}
	}
}
