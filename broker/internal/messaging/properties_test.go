package messaging

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

func TestCheckExpiration(t *testing.T) {
	for s, want := range map[string]string{
		"0": "", "60000": "", "+10": "", "007": "", "315360000000": "",
		"":               "PRECONDITION_FAILED - invalid expiration '': no_integer",
		"-":              "PRECONDITION_FAILED - invalid expiration '-': no_integer",
		" 10":            "PRECONDITION_FAILED - invalid expiration ' 10': no_integer",
		"10 ":            `PRECONDITION_FAILED - invalid expiration '10 ': {leftover_string," "}`,
		"0x10":           `PRECONDITION_FAILED - invalid expiration '0x10': {leftover_string,"x10"}`,
		"-1":             "PRECONDITION_FAILED - invalid expiration '-1': {value_negative,-1}",
		"99999999999999": "PRECONDITION_FAILED - invalid expiration '99999999999999': {value_too_large,99999999999999}",
	} {
		got := ""
		if e, ok := checkExpiration(s).(*amqp.Error); ok {
			got = e.Text
		}
		if got != want {
			t.Errorf("checkExpiration(%q) = %q, want %q", s, got, want)
		}
	}
}

func TestValidExpirationsAreEncodedInTheEnqueueOp(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "-0": 0, "+5": 5 * time.Millisecond, "007": 7 * time.Millisecond,
		"315360000000": maxExpiration * time.Millisecond} {
		if err := checkExpiration(text); err != nil {
			t.Error(err)
		}
		p := amqp.Properties{Present: amqp.FlagExpiration, Expiration: text}
		properties := p.Append(nil)
		got := queueargs.AppendPublish(nil, []entry.QueueID{1}, nil, nil, properties, 9)
		enqueue := queue.AppendEnqueueExpiring(nil, want, []entry.QueueID{1}, entry.ContentSize(0, 0, len(properties), 9))
		if want := entry.AppendContentHead(enqueue, nil, nil, properties); !slices.Equal(got, want) {
			t.Errorf("expiration %s: the op is % x, want % x", text, got, want)
		}
	}
}
