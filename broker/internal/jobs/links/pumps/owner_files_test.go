package pumps

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The owner may have been an administrator when it stored the link. The file is missing, so no attempt dials.
func TestALinkReadsTheBrokersFilesOnlyWhileItsOwnerIsAnAdministrator(t *testing.T) {
	id := linkstate.LinkID{Vhost: "/", Kind: linkstate.ShovelLink, Name: "s"}
	r := fakes.NewTopology(t, topology.AppendPutUser(nil, users.User{Name: "ann", Tags: []string{"policymaker"}}))
	e, err := ParseURI("amqps://b.example?cacertfile=missing.pem")
	testsupport.Must(t, err)
	for owner, want := range map[string]bool{"ann": true, users.Guest: false} {
		_, err := openSocket(t.Context(), &link.Attempt{ID: id, Owner: owner, Config: &link.Config{Metadata: r}}, e)
		if refused := errors.Is(err, errFilesNeedAdministrator); refused != want {
			t.Errorf("the link of %s is kept from the file: %t (%v), want %t", owner, refused, err, want)
		}
	}
}
