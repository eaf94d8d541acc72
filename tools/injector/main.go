// Command injector is an admission webhook that adds one container to each pod, for the tests with kubeadm.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"net/http"
	"time"
)

func main() {
	sidecar := flag.String("sidecar", "", "the container to add, as JSON")
	delay := flag.Duration("delay", 0, "the time before the server listens")
	flag.Parse()
	time.Sleep(*delay)
	http.HandleFunc("POST /", func(writer http.ResponseWriter, request *http.Request) {
		if err := review(writer, request, *sidecar); err != nil {
			http.Error(writer, err.Error(), http.StatusBadRequest)
		}
	})
	log.Fatal(http.ListenAndServeTLS(":8443", "/tls/tls.crt", "/tls/tls.key", nil))
}

// review admits a pod, and adds the sidecar unless the pod has a second container already.
func review(writer http.ResponseWriter, request *http.Request, sidecar string) error {
	var received struct {
		Request struct {
			UID    string
			Object struct {
				Spec struct{ Containers []json.RawMessage }
			}
		}
	}
	if err := json.NewDecoder(request.Body).Decode(&received); err != nil {
		return err
	}
	response := map[string]any{"uid": received.Request.UID, "allowed": true}
	if len(received.Request.Object.Spec.Containers) == 1 {
		response["patchType"] = "JSONPatch"
		response["patch"] = []byte(`[{"op": "add", "path": "/spec/containers/-", "value": ` + sidecar + `}]`)
	}
	writer.Header().Set("Content-Type", "application/json")
	reply := map[string]any{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}
	return json.NewEncoder(writer).Encode(reply)
}
