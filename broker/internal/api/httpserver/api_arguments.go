package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
)

// knownArguments lists the arguments and policy keys, from which the page builds its forms.
func knownArguments(w http.ResponseWriter, _ *http.Request, _ []string) {
	writeJSON(w, catalogue.All())
}
