package setup

import (
	"os"

	"github.com/serialspan/serialspan/mesh/identity"
)

// latestSecretVariable has the secret that the Helm chart's controller has stored after the last rotation.
const latestSecretVariable = "SERIALSPAN_LATEST_SECRET"

// orLatest returns the secret in latestSecretVariable if it is a newer one of the same cluster, and otherwise
// declared. So the variable never moves a host to a different cluster. The controller repairs a damaged value.
func orLatest(declared identity.Secret) identity.Secret {
	latest, err := identity.ParseSecret(os.Getenv(latestSecretVariable))
	if err == nil && latest.Cluster == declared.Cluster && latest.Compare(declared) > 0 {
		return latest
	}
	return declared
}
