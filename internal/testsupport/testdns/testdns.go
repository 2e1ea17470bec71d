// Package testdns is a DNS server for tests. A test can add, change and remove records while
// programs look them up.
package testdns

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

// Server answers queries for A records. It returns NXDOMAIN for unknown names.
type Server struct {
	socket net.PacketConn
	done   chan struct{}
	mu     struct {
		sync.Mutex
		names map[string]netip.Addr
	}
}

// Listen starts a server at a UDP address.
func Listen(address string) (*Server, error) {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return nil, err
	}
	s := &Server{socket: socket, done: make(chan struct{})}
	s.mu.names = make(map[string]netip.Addr)
	go s.run()
	return s, nil
}

// Set sets the address of a name. An empty address removes the name.
func (s *Server) Set(name, address string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if address == "" {
		delete(s.mu.names, strings.ToLower(name))
		return nil
	}
	ip, err := netip.ParseAddr(address)
	if err == nil {
		s.mu.names[strings.ToLower(name)] = ip
	}
	return err
}

// Resolver returns a resolver that queries this server instead of the system's DNS servers.
func (s *Server) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", s.socket.LocalAddr().String())
	}}
}

// Close stops the server.
func (s *Server) Close() error {
	err := s.socket.Close()
	<-s.done
	return err
}

func (s *Server) run() {
	defer close(s.done)
	question := make([]byte, 1500)
	for {
		n, from, err := s.socket.ReadFrom(question)
		if err != nil {
			return // The socket is closed.
		}
		if answer := s.answer(question[:n]); answer != nil {
			_, _ = s.socket.WriteTo(answer, from) // The client retries if the response is lost.
		}
	}
}

// answer returns the response to a query, or nil if the given bytes are not a valid query.
func (s *Server) answer(text []byte) []byte {
	var p dnsmessage.Parser
	header, err := p.Start(text)
	if err != nil || header.Response {
		return nil
	}
	question, err := p.Question()
	if err != nil {
		return nil
	}
	s.mu.Lock()
	ip, known := s.mu.names[strings.ToLower(strings.TrimSuffix(question.Name.String(), "."))]
	s.mu.Unlock()
	m := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: header.ID, Response: true, Authoritative: true, RecursionDesired: header.RecursionDesired, RecursionAvailable: true},
		Questions: []dnsmessage.Question{question},
	}
	switch {
	case !known:
		m.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA && ip.Is4():
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET},
			Body:   &dnsmessage.AResource{A: ip.As4()},
		}}
	}
	answer, err := m.Pack()
	if err != nil {
		return nil
	}
	return answer
}
