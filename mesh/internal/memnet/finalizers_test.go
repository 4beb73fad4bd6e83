package memnet_test

import (
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// Creating a hub disables finalizers, but cleanups from runtime.AddCleanup still run.
func TestFinalizersAreOff(t *testing.T) {
	memnet.New(memnet.Config{})
	var finalized atomic.Bool
	cleaned := make(chan struct{}, 1)
	runtime.SetFinalizer(&[64]byte{}, func(*[64]byte) { finalized.Store(true) })
	runtime.AddCleanup(&[64]byte{}, func(int) { cleaned <- struct{}{} }, 0)
	runtime.GC()
	<-cleaned
	runtime.GC()
	if finalized.Load() {
		t.Error("a finalizer has run: simulations with wireguard-go may crash")
	}
}
