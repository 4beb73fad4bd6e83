package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Usage is a sample of a container's resource usage.
type Usage struct {
	// Memory is the working set in bytes. It excludes inactive page cache.
	Memory int64
	// CPU is the total CPU time from the container's start until At.
	CPU time.Duration
	At  time.Time
}

// Usage returns the resource usage of the containers in a namespace, keyed by "NODE CONTAINER". The kubelets
// sample it every 10 s.
func (c *Cluster) Usage(namespace string) map[string]Usage {
	c.tb.Helper()
	all := map[string]Usage{}
	for node := range c.nodes {
		text := c.MustKubectl("get", "--raw=/api/v1/nodes/"+node+"/proxy/stats/summary?only_cpu_and_memory=true")
		var summary struct {
			Pods []struct {
				PodRef     struct{ Namespace string }
				Containers []struct {
					Name string
					CPU  struct {
						Time                 time.Time
						UsageCoreNanoSeconds int64
					}
					Memory struct{ WorkingSetBytes int64 }
				}
			}
		}
		err := json.Unmarshal([]byte(text), &summary)
		if err == nil && len(summary.Pods) == 0 {
			err = errors.New("it has no pods")
		}
		if err != nil {
			c.tb.Fatal(fmt.Errorf("read the resource usage of node %s: %w: %s", node, err, text))
		}

		for _, p := range summary.Pods {
			for _, container := range p.Containers {
				if p.PodRef.Namespace == namespace {
					all[node+" "+container.Name] = Usage{container.Memory.WorkingSetBytes, time.Duration(container.CPU.UsageCoreNanoSeconds), container.CPU.Time}
				}
			}
		}
	}
	return all
}
