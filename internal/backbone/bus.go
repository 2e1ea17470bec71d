package backbone

import (
	"context"
)

// Bus stands in for the mesh of embedded NATS servers, so that a simulation runs the backbone without
// sockets. Each broker has its own Bus value. A Bus must behave as that mesh does: it delivers a message at
// most once, and in order for each class and pair of brokers. It never relays around a cut route.
type Bus interface {
	// Connect opens the connection of one class.
	Connect(Subscriber) (BusConn, error)
	// Dial opens a route for one request to the broker at the given backbone address. See Ask.
	Dial(ctx context.Context, address string) (BusRoute, error)
}

// Subscriber describes what the connection of one class receives. The bus calls its functions on one
// goroutine, and they may retain the bytes.
type Subscriber struct {
	// Name is the name of the broker.
	Name string
	// Address is the broker's backbone address.
	Address string
	Class   Class
	// Subject may have the wildcards "*" and ">". Receive gets the other brokers' messages that match it.
	Subject string
	Receive func(frame []byte)
	// RequestSubject is "" if the connection takes no requests. They come from Dial or from Publish. The
	// replies to a request are published on the subject that Request gets.
	RequestSubject string
	Request        func(reply string, request []byte)
	// NoResponders gets the reply subject of a publish for which this broker knows no subscriber.
	NoResponders func(reply string)
	// RouteLost says that this class's route to the named broker has closed.
	RouteLost func(to string)
}

// BusConn is the connection of one class to a Bus.
type BusConn interface {
	// Publish copies the bytes, and doesn't wait for their arrival. The reply subject may be "".
	Publish(subject, reply string, bytes []byte)
	// Close waits until no function of the Subscriber runs.
	Close()
}

// BusRoute connects a broker without a slot to one member.
type BusRoute interface {
	// Request sends the request. It returns an error if the member doesn't subscribe to the subject.
	Request(subject string, request []byte) error
	// Reply waits for the next reply. It returns an error if ctx ends or the route closes.
	Reply(ctx context.Context) ([]byte, error)
	Close() error
}

// busCarrier is the carrier for Config.Bus.
type busCarrier struct{ bus Bus }

func (busCarrier) start(*Backbone) error { return nil }

func (k busCarrier) connect(c *conn) (natsConn, error) {
	s := Subscriber{
		Name: c.b.config.Name, Address: c.b.config.Listen, Class: c.class, Subject: c.b.ownSubject(c.class),
		Receive: c.receive, NoResponders: c.noResponders, RouteLost: c.b.routeLost,
	}
	if c.takesRequests() {
		s.RequestSubject = askSubject(c.b.config.Cluster)
		s.Request = c.b.asked
	}
	connection, err := k.bus.Connect(s)
	return busConn{connection}, err
}

func (k busCarrier) ask(ctx context.Context, c Config, addresses []string, request []byte) ([]byte, error) {
	return askRoutes(ctx, askSubject(c.Cluster), addresses, request, func(address string) (askingRoute, error) {
		ctx, cancel := context.WithTimeout(ctx, reachTime)
		defer cancel()
		r, err := k.bus.Dial(ctx, address)
		return busRoute{r}, err
	})
}

func (k busCarrier) openInbox(b *Backbone, subject string) (inbox, error) {
	box := &busInbox{subject: subject, replies: make(chan []byte, maxReplies)}
	var err error
	box.conn, err = k.bus.Connect(Subscriber{
		Class: Beats, Subject: subject, Receive: box.receive, NoResponders: func(string) {}, RouteLost: func(string) {},
	})
	return box, err
}

// busInbox implements inbox.
type busInbox struct {
	conn    BusConn
	subject string
	replies chan []byte
}

func (i *busInbox) receive(reply []byte) {
	select {
	case i.replies <- reply:
	default: // The request is repeated.
	}
}

func (i *busInbox) request(subject string, request []byte) error {
	i.conn.Publish(subject, i.subject, request)
	return nil
}

func (i *busInbox) next(ctx context.Context) ([]byte, error) {
	select {
	case reply := <-i.replies:
		return reply, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (i *busInbox) close() { i.conn.Close() }

// busConn implements natsConn.
type busConn struct{ BusConn }

func (c busConn) publish(i item) error {
	c.Publish(i.subject, i.reply, i.bytes)
	return nil
}

func (busConn) flush() error { return nil }
func (c busConn) close()     { c.Close() }

// busRoute implements askingRoute.
type busRoute struct{ BusRoute }

func (r busRoute) ask(ctx context.Context, subject string, request []byte) ([]byte, error) {
	if err := r.Request(subject, request); err != nil {
		return nil, err
	}
	return awaitAnswer(ctx, r.Reply)
}
