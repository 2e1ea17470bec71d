package login

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestATokensRightsEndWithIt(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	checker, _ := checkerWith(t, issuer.Settings())
	id, err := logIn(t, checker, "", issuer.Token("app", "read:*/*"))
	testsupport.Must(t, err)
	testsupport.Must(t, id.Check(t.Context(), Question{Vhost: "/"}))
	expired := *id
	expired.Expires = time.Now()
	if expired.Check(t.Context(), Question{Vhost: "/"}) == nil {
		t.Error("an expired token may enter the vhost, want a refusal")
	}
}
