package topology

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestTheFormatLevelNeverFalls(t *testing.T) {
	d := newDriver(t)
	for _, c := range []struct {
		raised, want uint64
		code         Code
	}{{0, 0, Exists}, {1, 1, OK}, {2, 2, OK}, {1, 2, Exists}, {2, 2, Exists}} {
		if r := d.do(AppendRaiseFormatLevel(nil, c.raised)); r.Code != c.code || d.state.FormatLevel() != c.want {
			t.Errorf("raising the level to %d gave %v and level %d, want %v and level %d", c.raised, r.Code, d.state.FormatLevel(), c.code, c.want)
		}
	}
	d.restart()
	if d.state.FormatLevel() != 2 {
		t.Errorf("the format level is %d after a restart, want 2", d.state.FormatLevel())
	}
}

func TestTheLevelOfANewerReleaseIsRefused(t *testing.T) {
	newer := New()
	newer.formatLevel = FormatLevel + 1
	var checkpoint bytes.Buffer
	testsupport.Must(t, newer.Checkpoint(&checkpoint))
	_, restoring := Restore(&checkpoint)
	batch := AppendSubmission(AppendBatch(nil, 1), 1, 1, AppendRaiseFormatLevel(nil, newer.formatLevel))
	for source, err := range map[string]error{"checkpoint": restoring, "entry": New().Apply(1, batch, new(Effects))} {
		if err == nil || !strings.Contains(err.Error(), "start a newer release") {
			t.Errorf("%s: %v, want an error that asks for a newer release", source, err)
		}
	}
}

func TestAHoldKeepsTheLevel(t *testing.T) {
	for _, c := range []struct {
		hold        string
		level, want uint64
	}{
		{"", LowestLevel, FormatLevel},
		{fmt.Sprint(LowestLevel), LowestLevel, LowestLevel},
		{fmt.Sprintf(`"%d"`, LowestLevel), LowestLevel, LowestLevel},
		{"true", LowestLevel, LowestLevel},
		{fmt.Sprint(LowestLevel), LowestLevel - 1, LowestLevel},
		{fmt.Sprint(LowestLevel - 1), LowestLevel, FormatLevel}, // It remains from an earlier upgrade.
		{fmt.Sprint(FormatLevel), FormatLevel, FormatLevel},
	} {
		d := newDriver(t)
		d.do(AppendRaiseFormatLevel(nil, c.level))
		d.do(AppendPutParameter(nil, parameters.Parameter{Name: parameters.HeldFormatLevel, Value: c.hold}))
		d.restart()
		if got := NextFormatLevel(d.state, FormatLevel); got != c.want {
			t.Errorf("with the hold %q, level %d is followed by %d, want %d", c.hold, c.level, got, c.want)
		}
	}
}

func TestARefusalBelowALevelSaysWhatKeepsTheLevel(t *testing.T) {
	for hold, want := range map[string]string{
		"":  "needs format level 8, and the cluster has level 7: upgrade all brokers first",
		"7": "needs format level 8, and the cluster is held at level 7: run mirrormq upgrade finish",
	} {
		d := newDriver(t)
		d.do(AppendRaiseFormatLevel(nil, 7))
		d.do(AppendPutParameter(nil, parameters.Parameter{Name: parameters.HeldFormatLevel, Value: hold}))
		testsupport.ExpectText(t, "a policy's refusal", CheckQuorumSetting(d.state, amqp.Table{"ack-quorum": "all"}), want)
		testsupport.ExpectText(t, "an override's refusal", CheckOverridesLevel(d.state), want)
	}
}

// Release 0.1.0 refuses a checkpoint with records that it does not know.
func TestLevel0CheckpointOmitsFormatLevelRecord(t *testing.T) {
	var b bytes.Buffer
	testsupport.Must(t, New().Checkpoint(&b))
	head := len(checkpointMagic) + 2 // One byte each for the version and the applied index 0.
	if kind := opCode(b.Bytes()[head]); kind != opPutVhost {
		t.Errorf("the first record is of kind %d, want opPutVhost", kind)
	}
}
