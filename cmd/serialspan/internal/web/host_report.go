package web

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
)

// hostReport asks the member in ?node= for its problems and ports. The agent has already escaped their text.
func (a *admin) hostReport(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), repairTimeout)
	defer cancel()
	report, err := a.control.HostReport(ctx, r.URL.Query().Get("node"))
	if err != nil {
		http.Error(w, strings.Map(printableRune, err.Error()), client.AsError(err).Code.HTTPStatus())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(report) // fails only if the tab was closed
}
