// Package ordinary checks that no safeguard acts on a day on which nothing serious happens.
package ordinary
