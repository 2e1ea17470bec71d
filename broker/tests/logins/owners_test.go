package logins

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	shovelPath  = "parameters/shovel/%2f/s"
	localShovel = `{"value":{"src-uri":"amqp://","src-queue":"shop-a","dest-uri":"amqp://","dest-queue":"shop-b"}}`
	cannotCheck = "can't find out whether"
)

// withUncheckedOwners lets every policymaker own links that last.
func withUncheckedOwners(settings map[string]string) func(*broker.Config) {
	return with(tl.With(settings, "auth_links.unchecked_owners", "true"))
}

func awaitLink(t *testing.T, b *broker.Broker, state, reason string) {
	t.Helper()
	wait.For(t, "a link that is "+state, func() bool {
		links := bt.Get[[]apitypes.Link](t, b, "links")
		return len(links) == 1 && links[0].State == state && strings.Contains(links[0].Reason, reason)
	})
}

func TestNoLinkLastsWithTheRightsOfAUserWhoMayLeaveUnnoticed(t *testing.T) {
	t.Parallel()
	issuer := tl.NewIssuer(t, "k")
	for as, settings := range map[string]map[string]string{
		"shop:" + issuer.Token("shop", "tag:policymaker "+everything): issuer.Settings(),
		"shop:secret": tl.NewService(t, refusing("", "")).Settings(),
	} {
		b, address := bt.StartBroker(t, with(settings))
		bt.AwaitFormed(t, b)
		remote := `"amqp://guest:guest@` + address + `"`
		shovel := func(keys string) string { return `{"value":{"src-queue":"shop-a","dest-queue":"shop-b",` + keys + `}}` }
		for _, keys := range []string{
			`"src-uri":"amqp://","dest-uri":` + remote,
			`"src-uri":` + remote + `,"dest-uri":[` + remote + `,"amqp://"]`,
			`"src-protocol":"local","src-uri":` + remote + `,"dest-uri":` + remote,
			`"src-uri":"amqp://","dest-uri":"amqp://","src-delete-after":1000000000`,
		} {
			bt.ExpectAnswer(t, b, as, "PUT", shovelPath, shovel(keys), 400, cannotCheck)
		}
		bt.ExpectAnswer(t, b, as, "PUT", "parameters/federation-upstream/%2f/u", `{"value":{"uri":`+remote+`}}`, 400, cannotCheck)

		guest := bt.NewClient(t, b)
		guest.Declare("shop-a", nil)
		guest.Declare("shop-b", nil)
		guest.PublishRange("shop-a", 0, 1)
		bt.Request(t, b, as, "PUT", shovelPath+"-once", shovel(`"src-uri":"amqp://","dest-uri":"amqp://","src-delete-after":"queue-length"`), 201)
		bt.Next(t, guest.Subscribe("shop-b"))
		bt.Request(t, b, as, "PUT", shovelPath, shovel(`"src-uri":`+remote+`,"dest-uri":`+remote), 201)
		awaitLink(t, b, apitypes.LinkRunning, "")
	}
}

func TestAStoredLinkOfAnUncheckedOwnerWaitsForAnAdministrator(t *testing.T) {
	t.Parallel()
	issuer, data := tl.NewIssuer(t, "k"), t.TempDir()
	inData := func(c *broker.Config) { c.Data = data }
	b, _ := bt.StartBroker(t, withUncheckedOwners(issuer.Settings()), inData)
	bt.AwaitFormed(t, b)
	bt.Request(t, b, "shop:"+issuer.Token("shop", "tag:policymaker "+everything), "PUT", shovelPath, localShovel, 201)
	awaitLink(t, b, apitypes.LinkRunning, "")
	bt.StopBroker(t, b)

	b, _ = bt.StartBroker(t, with(issuer.Settings()), inData)
	awaitLink(t, b, apitypes.LinkTerminated, cannotCheck)
	bt.Request(t, b, bt.Guest, "PUT", shovelPath, localShovel, 204)
	awaitLink(t, b, apitypes.LinkRunning, "")
}

func TestARunningLinkEndsWithTheUserWhoseRightsAServiceGives(t *testing.T) {
	t.Parallel()
	settings := tl.With(tl.NewService(t, refusing("", "")).Settings(), "auth_backends.1.authn", "internal")
	b, _ := bt.StartBroker(t, with(settings))
	bt.AwaitFormed(t, b)
	bt.Request(t, b, bt.Guest, "PUT", "users/shop", `{"password":"secret","tags":""}`, 201)
	bt.Request(t, b, "shop:secret", "PUT", shovelPath, localShovel, 201)
	awaitLink(t, b, apitypes.LinkRunning, "")
	bt.Request(t, b, bt.Guest, "DELETE", "users/shop", "", 204)
	awaitLink(t, b, apitypes.LinkTerminated, "user 'shop'")
}
