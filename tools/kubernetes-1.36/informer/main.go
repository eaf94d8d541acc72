// Informer follows the ConfigMaps and the Pods of an API server as every controller does, and tells tests what it knows.
//
// Usage: informer URL TOKEN ADDR:PORT
// GET /configmaps or /pods answers with the resource version of each object, by namespace/name.
package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: informer URL TOKEN ADDR:PORT")
	}
	scheme := runtime.NewScheme()
	if err := corev1.AddToScheme(scheme); err != nil {
		log.Fatal(err)
	}
	client, err := rest.RESTClientFor(&rest.Config{
		Host:        os.Args[1],
		APIPath:     "/api",
		BearerToken: os.Args[2],
		// Each test cluster has an authority of its own; a platform has one certificate for both.
		TLSClientConfig: rest.TLSClientConfig{Insecure: true},
		ContentConfig: rest.ContentConfig{
			GroupVersion:         &corev1.SchemeGroupVersion,
			NegotiatedSerializer: serializer.NewCodecFactory(scheme).WithoutConversion(),
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	for resource, object := range map[string]runtime.Object{"configmaps": &corev1.ConfigMap{}, "pods": &corev1.Pod{}} {
		source := cache.NewListWatchFromClient(client, resource, metav1.NamespaceAll, fields.Everything())
		informer := cache.NewSharedIndexInformer(source, object, 0, cache.Indexers{})
		go informer.Run(nil)
		http.HandleFunc("/"+resource, func(answer http.ResponseWriter, _ *http.Request) {
			if !informer.HasSynced() {
				http.Error(answer, "not listed yet", http.StatusServiceUnavailable)
				return
			}
			known := map[string]string{}
			for _, one := range informer.GetStore().List() {
				meta := one.(metav1.Object)
				known[meta.GetNamespace()+"/"+meta.GetName()] = meta.GetResourceVersion()
			}
			_ = json.NewEncoder(answer).Encode(known)
		})
	}
	log.Fatal(http.ListenAndServe(os.Args[3], nil))
}
