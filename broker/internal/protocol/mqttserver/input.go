package mqttserver

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// largePacket is the size from which a packet waits for memory before it is read. Such a packet is joined in an
// assembly, so that the input's buffer stays small.
const largePacket = 64 << 10

// large is the large packet that is arriving, or that the reader has just handled. The reader owns it.
type large struct {
	messaging.Assembly
	missing int // bytes
}

// cut returns the next packet and its size, which is 0 if more input is needed. The packet is valid until await.
func (c *connection) cut() (p mqtt.Packet, size int, err error) {
	if c.large.missing == 0 {
		p, size, err = mqtt.Cut(c.Input.Unread(), c.server.maxPacket())
		c.Input.Discard(size)
		return p, size, err
	}
	c.gather()
	if c.large.missing > 0 {
		return p, 0, nil
	}
	return mqtt.Cut(c.large.Bytes(), c.server.maxPacket())
}

// gather moves the input to the large packet.
func (c *connection) gather() {
	piece := c.Input.Unread()
	piece = piece[:min(len(piece), c.large.missing)]
	c.Assemble(&c.large.Assembly, piece)
	c.Input.Discard(len(piece))
	c.large.missing -= len(piece)
}

// await waits for more input. REQUIRES: cut has asked for it, and no packet is in use.
func (c *connection) await() error {
	if c.large.missing == 0 {
		c.Discard(&c.large.Assembly)
		if size := mqtt.AnnouncedSize(c.Input.Unread()); size >= largePacket {
			c.Flush() // Other clients may be waiting for this one's messages to be stored.
			c.large.missing = size
			c.gather()
			c.Input.Shrink()
			c.Expect(&c.large.Assembly, size)
		}
	}
	return c.Await()
}
