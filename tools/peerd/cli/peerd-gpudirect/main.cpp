// peerd-gpudirect: for `peerd fabric`, tries to read a GPU through the network card. Prints why that fails, or nothing.
// It is a program of its own, so that daemons do not carry CUDA's runtime.
#include <covey/core/error.hpp>
#include <covey/fabric/objects.hpp>
#include <covey/gpu/direct.hpp>
#include <covey/sched/default_pool.hpp>

#include <cstdio>
#include <memory>

int main() try {
    covey::fabric::carry_objects(std::make_shared<const covey::fabric::port>());
    std::fputs(covey::sync_wait(covey::gpu::why_not_direct()).c_str(), stdout);
    covey::fabric::carry_objects(nullptr);
    return 0;
} catch (const std::exception& e) {
    std::fputs(e.what(), stdout);
    return 0;
}
