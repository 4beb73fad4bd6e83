// Package vmagent runs agents in the virtual machines of package vm.
package vmagent
