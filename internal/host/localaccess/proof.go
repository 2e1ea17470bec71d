package localaccess

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

const (
	// ProofPath is where the broker serves Access.Prove.
	ProofPath = "/local-access"

	challengeHeader = "X-Challenge"
	proofHeader     = "X-Proof"
	// proofTime limits the wait for the listener's answer. maxAnswer limits the answer's size in bytes.
	proofTime = 30 * time.Second
	maxAnswer = 4096
)

// errNotTheBroker is returned when another program listens at the broker's address.
var errNotTheBroker = errors.New("the program that listens there is not the broker of this data directory")

// proof returns the HMAC of a challenge. The HMAC also covers the client's address, so that a program
// between client and broker can't relay the proof.
func (a *Access) proof(client, challenge string) string {
	mac := hmac.New(sha256.New, []byte(a.Key))
	mac.Write([]byte(client + " " + challenge))
	return hex.EncodeToString(mac.Sum(nil))
}

// Prove answers the challenge that Dial sends. It needs no login, since the answer reveals nothing.
func (a *Access) Prove(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(proofHeader, a.proof(r.RemoteAddr, r.Header.Get(challengeHeader)))
	w.WriteHeader(http.StatusNoContent)
}

// Dial is a DialContext for http.Transport. It returns a connection on which the listener has proved
// that it knows the key. Each connection needs its own proof, because the broker may crash between
// two requests, and another program may then take its port.
func (a *Access) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, proofTime)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = a.challenge(conn)
	if !stop() {
		return nil, ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func (a *Access) challenge(conn net.Conn) error {
	if a.Key == "" { // Any program could compute the proof.
		return errNotTheBroker
	}
	r, err := http.NewRequest(http.MethodHead, a.API+ProofPath, nil)
	if err != nil {
		return err
	}
	challenge := rand.Text()
	r.Header.Set(challengeHeader, challenge)
	if err := r.Write(conn); err != nil {
		return err
	}
	answer, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxAnswer)), r)
	if err != nil {
		return fmt.Errorf("reading the broker's proof: %w", err)
	}
	defer func() { _ = answer.Body.Close() }()
	if !hmac.Equal([]byte(answer.Header.Get(proofHeader)), []byte(a.proof(conn.LocalAddr().String(), challenge))) {
		return errNotTheBroker
	}
	return nil
}
