// Package protocol tests AMQP 0-9-1 on one broker: handshakes, frames, errors, flow control and TLS.
package protocol

import (
	"os"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(bt.Run(m)) }
