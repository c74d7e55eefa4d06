// Prints how many of two peers run its build. Before the peer starts, it opens the library PLUGIN, and renames REPLACEMENT to REPLACED.
#include <covey/run.hpp>

#include <dlfcn.h>

#include <cstdio>
#include <cstdlib>

int library_factor();

namespace {

covey::task<int> app(covey::peer& self) {  // NOLINT(cppcoreguidelines-avoid-reference-coroutine-parameters)
    for (int i = 0; i < 2000 && self.mesh_members().size() < 2; ++i) co_await covey::schedule_after(std::chrono::milliseconds(10));
    std::printf("%zu of %zu\n", self.members().size(), self.mesh_members().size());
    co_return library_factor() != 0 ? 0 : 1;
}

}  // namespace

int main(int argc, char** argv) {
    const char* const plugin = std::getenv("PLUGIN");
    const char* const replacement = std::getenv("REPLACEMENT");
    const char* const replaced = std::getenv("REPLACED");
    if (plugin != nullptr && ::dlopen(plugin, RTLD_NOW) == nullptr) return 2;
    if (replacement != nullptr && replaced != nullptr && std::rename(replacement, replaced) != 0) return 2;
    return covey::run(argc, argv, app);
}
