package mqtt

import (
	"net/http"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

// The texts of these errors contain names and words that users choose. Those must not choose the reason code.
const notAuthorized, shuttingDown, quotaExceeded, administrativeAction = "0x87", "0x8b", "0x97", "0x98"

func TestOnlyARealLimitGivesQuotaExceeded(t *testing.T) {
	b := start(t)
	b.put("users/limited", `{"password":"u","tags":""}`)
	b.put("vhosts/unlimited", "")
	bt.AddUser(t, b.Broker, ".*", ".*", ".*")
	b.expectRefusal(5, "user=limited password=u", notAuthorized)
	b.expectRefusal(5, "user=unlimited:u password=u", notAuthorized)

	b.put("permissions/%2f/limited", `{"configure":"","write":"","read":""}`)
	c := b.connect("user=limited password=u")
	c.Send("PUBLISH topic=t")
	c.ExpectClosed(notAuthorized)

	b.put("user-limits/u/max-connections", `{"value":1}`)
	b.connect(asUser)
	b.expectRefusal(5, asUser, quotaExceeded)
}

func TestAnOperatorsReasonGivesAdministrativeAction(t *testing.T) {
	b := start(t)
	c := b.clean()
	url := "http://" + b.HTTPAddr().String() + "/api/connections/username/guest"
	r, err := http.NewRequestWithContext(t.Context(), "DELETE", url, nil)
	bt.Must(t, err)
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("X-Reason", "shutdown")
	answer, err := http.DefaultClient.Do(r)
	bt.Must(t, err)
	bt.Must(t, answer.Body.Close())
	c.ExpectClosed(administrativeAction)
}

func TestAStopGivesShuttingDown(t *testing.T) {
	b := start(t)
	c := b.clean()
	b.put("broker/settings", `{"clients":"stopped"}`) // rabbitmqctl stop_app sends this.
	c.ExpectClosed(shuttingDown)

	b = startAnother(t)
	c = b.clean()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		bt.StopBroker(t, b.Broker)
	}()
	defer func() { <-stopped }()
	c.ExpectClosed(shuttingDown)
}
