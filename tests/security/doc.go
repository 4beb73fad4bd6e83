// Package security tests encryption, key rotation, access limits, and how agents treat strangers and hostile
// members.
package security
