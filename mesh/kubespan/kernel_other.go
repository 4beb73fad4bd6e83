//go:build !linux

package kubespan

// kernel implements source on systems that have no KubeSpan. It never finds a link, so a Reader never
// calls the missing methods.
type kernel struct{ source }

func (*kernel) link(string) (link, bool, error)     { return link{}, false, nil }
func (*kernel) watch(string, chan<- struct{}) error { return nil }
func (*kernel) follow(int)                          {}
func (*kernel) close()                              {}
