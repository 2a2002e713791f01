// SPDX-License-Identifier: MPL-2.0

package storetest

import "reflect"

// Shared fills every exported field of a T, and returns the lists, maps and pointers that the result
// of clone shares with it. A change of such a field in place would reach the cached entry before it
// is committed. Fields named Extra are left out: nothing changes them.
func Shared[T any](clone func(*T) *T) (fields []string) {
	var original T
	fill(reflect.ValueOf(&original).Elem())
	var compare func(path string, a, b reflect.Value)
	compare = func(path string, a, b reflect.Value) {
		switch kind := a.Kind(); {
		case kind == reflect.Struct:
			for i := range a.NumField() {
				if f := a.Type().Field(i); f.IsExported() && f.Name != "Extra" {
					compare(path+"."+f.Name, a.Field(i), b.Field(i))
				}
			}
		case kind != reflect.Slice && kind != reflect.Map && kind != reflect.Pointer:
		case a.Pointer() == b.Pointer():
			fields = append(fields, path[1:])
		case kind == reflect.Slice:
			compare(path, a.Index(0), b.Index(0))
		case kind == reflect.Pointer:
			compare(path, a.Elem(), b.Elem())
		}
	}
	compare("", reflect.ValueOf(original), reflect.ValueOf(*clone(&original)))
	return fields
}

// fill gives each list and map in v one element, and each pointer a target.
func fill(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fill(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	default:
	}
}
