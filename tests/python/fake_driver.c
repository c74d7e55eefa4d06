// Imitates libcuda.so.1 with two GPUs, of which the program uses the second. The rules are those of the comments in CUDA's cuda.h.
#include <stdlib.h>
#include <unistd.h>

enum { success, not_initialized = 3, invalid_context = 201, not_ready = 600, capture_mode_relaxed = 2, used_device = 1 };

static _Atomic int references, lasting_error;
static _Thread_local void* current;
static _Thread_local void* below;
static _Thread_local int capture_mode;

// Stands for a library that creates a context, which is slow, and runs a kernel. Queries then return `result`, unless it is 0.
int fake_launch(int result) {
    if (current != NULL || capture_mode != 0) abort();  // a query has not restored this thread's state
    if (references == 0) {
        usleep(100000);
        references = 1;
    }
    if (lasting_error == 0) lasting_error = result;
    return lasting_error;
}

// Stands for cudaGetDevice.
int fake_current_device(void) { return current == &references ? used_device : 0; }

int cuGetErrorName(int result, const char** name) {
    *name = result == 700 ? "CUDA_ERROR_ILLEGAL_ADDRESS" : result == 710 ? "CUDA_ERROR_ASSERT" : 0;
    return *name == 0;
}

int cuInit(unsigned flags) {
    references += flags == 0;
    return success;
}

int cuCtxSetCurrent(void* context) {
    current = context;
    return success;
}

int cuDeviceGetCount(int* count) {
    if (references == 0) return not_initialized;
    *count = 2;
    return success;
}

int cuDeviceGet(int* device, int index) {
    *device = index;
    return success;
}

int cuDevicePrimaryCtxGetState(int device, unsigned* flags, int* is_active) {
    *flags = 0;
    *is_active = device == used_device;
    return success;
}

int cuDevicePrimaryCtxRetain(void** context, int device) {
    if (device != used_device) abort();  // it would create a context, which takes memory of a GPU that others use
    ++references;
    *context = &references;
    return success;
}

int cuDevicePrimaryCtxRelease_v2(int device) {
    if (device != used_device || --references == 0) abort();
    return success;
}

int cuCtxPushCurrent_v2(void* context) {
    below = current;
    current = context;
    return success;
}

int cuCtxPopCurrent_v2(void** context) {
    *context = current;
    current = below;
    return success;
}

int cuThreadExchangeStreamCaptureMode(int* mode) {
    const int before = capture_mode;
    capture_mode = *mode;
    *mode = before;
    return success;
}

int cuStreamQuery(void* stream) {
    if (stream == NULL || capture_mode != capture_mode_relaxed) abort();  // it would invalidate another thread's capture
    if (current != &references) return invalid_context;
    return lasting_error != 0 ? lasting_error : not_ready;
}
