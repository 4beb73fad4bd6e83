// Package releases lists the earlier releases that must stay compatible, and builds them from the Git history.
package releases
