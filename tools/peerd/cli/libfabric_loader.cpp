// Loads libfabric at its first use. Distributions link it to PSM libraries that sleep for 200 ms when they are loaded, which would delay
// every command. These are all the functions that covey::fabric imports; the others in libfabric's headers are inline.
#ifdef COVEY_HAVE_FABRIC

#include <covey/core/error.hpp>

#include <rdma/fabric.h>
#include <rdma/fi_errno.h>

#include <string>

#include <dlfcn.h>

namespace {

template <class Function>
Function* from_libfabric(const char* name) {
    void* const library = dlopen("libfabric.so.1", RTLD_NOW | RTLD_NODELETE);
    void* const function = library != nullptr ? dlsym(library, name) : nullptr;
    if (function == nullptr) {
        const char* const why = dlerror();  // NOLINT(concurrency-mt-unsafe): glibc keeps it for each thread
        throw covey::error(covey::errc::unreachable, std::string("cannot load libfabric: ") + (why != nullptr ? why : name));
    }
    return reinterpret_cast<Function*>(function);
}

}  // namespace

int fi_getinfo(uint32_t version, const char* node, const char* service, uint64_t flags, const fi_info* hints, fi_info** info) {
    return from_libfabric<decltype(fi_getinfo)>("fi_getinfo")(version, node, service, flags, hints, info);
}

fi_info* fi_dupinfo(const fi_info* info) { return from_libfabric<decltype(fi_dupinfo)>("fi_dupinfo")(info); }

void fi_freeinfo(fi_info* info) { from_libfabric<decltype(fi_freeinfo)>("fi_freeinfo")(info); }

int fi_fabric(fi_fabric_attr* attr, fid_fabric** fabric, void* context) {
    return from_libfabric<decltype(fi_fabric)>("fi_fabric")(attr, fabric, context);
}

const char* fi_strerror(int errnum) { return from_libfabric<decltype(fi_strerror)>("fi_strerror")(errnum); }

#endif
