// The hash by which peers recognize their own build: that of the executable and of the program's own libraries.
#pragma once

#include <covey/call/build.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/impl/build.ipp>
#include <covey/call/impl/loaded_object.ipp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>

#include <algorithm>
#include <array>
#include <atomic>
#include <mutex>
#include <span>
#include <vector>

#include <sys/auxv.h>

namespace covey::detail {

/// A library that each host updates by itself, and that keeps its behaviour when it does.
struct host_library {
    std::string_view stem;       // its name up to ".so"
    std::string_view version{};  // the start of a symbol version that it defines, which tells it from a user's library of that name
};
// clang-format off
inline constexpr auto host_libraries = std::to_array<host_library>({
    {"libc", "GLIBC_"}, {"libm", "GLIBC_"}, {"libmvec", "GLIBC_"}, {"libdl", "GLIBC_"}, {"librt", "GLIBC_"}, {"libpthread", "GLIBC_"},
    {"libresolv", "GLIBC_"}, {"libutil", "GLIBC_"}, {"libanl", "GLIBC_"}, {"libnsl", "GLIBC_"},
    {"libstdc++", "GLIBCXX_"}, {"libgcc_s", "GCC_"}, {"libatomic", "LIBATOMIC_"}, {"libgomp", "GOMP_"}, {"libc++"}, {"libc++abi"},
    {"libssl", "OPENSSL_"}, {"libcrypto", "OPENSSL_"},
    {"libcuda"}, {"libcudadebugger"}, {"libnvcuvid"}, {"libnvoptix"}, {"libnvidia-ml"}, {"libnvidia-cfg"}, {"libnvidia-encode"},
    {"libnvidia-fbc"}, {"libnvidia-nvvm"}, {"libnvidia-opticalflow"}, {"libnvidia-ptxjitcompiler"}, {"libdrm"}, {"libdrm_amdgpu"},
    {"libibverbs", "IBVERBS_"}, {"librdmacm", "RDMACM_"}, {"libmlx4", "MLX4_"}, {"libmlx5", "MLX5_"}, {"libefa", "EFA_"},
    {"libfabric", "FABRIC_"}});
// clang-format on

/// The folder does not matter: peerd ships copies of system libraries, and users install their own in system folders.
inline bool is_host_library(const loaded_object& library) {
    // The loader, which in musl is also the C library, and the code that the kernel maps.
    if (library.contains(::getauxval(AT_BASE)) || library.contains(::getauxval(AT_SYSINFO_EHDR))) return true;
    if (library.name().starts_with("ld") && library.defines_version("GLIBC_")) return true;  // AT_BASE is 0 if it was run as a program
    const std::string_view stem = library.name().substr(0, library.name().find(".so"));
    return std::ranges::any_of(host_libraries, [&](const host_library& each) {
        return each.stem == stem && (each.version.empty() || library.defines_version(each.version));
    });
}

/// Returns true for what a library loads by itself according to the host's hardware or configuration: name services, character sets,
/// OpenSSL and RDMA providers, parts of the GPU driver, and MKL's code for one kind of processor.
inline bool is_host_plugin(const loaded_object& library) {
    for (const std::string_view prefix : {"libnss_", "libnvidia-", "libmkl_"}) {
        if (library.name().starts_with(prefix)) return true;
    }
    for (const std::string_view symbol : {"gconv_init", "OSSL_provider_init", "bind_engine", "fi_prov_ini"}) {
        if (library.has_symbol(symbol)) return true;
    }
    return library.name().find("-rdmav") != std::string_view::npos;
}

/// Adds to `chosen` what they are linked to, directly or not, without passing through those for which `is_barred` holds.
template <class Predicate>
void add_linked_objects(std::vector<const loaded_object*>& chosen, const std::vector<loaded_object>& objects, Predicate is_barred) {
    for (std::size_t i = 0; i < chosen.size(); ++i) {
        for (const loaded_object& each : objects) {
            if (chosen[i]->needs(each) && std::ranges::find(chosen, &each) == chosen.end() && !is_barred(each)) chosen.push_back(&each);
        }
    }
}

inline bool has_remote_function(const loaded_object& object) {
    const function_table& table = function_table::instance();
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        const function_entry* const entry = table.at(i);
        if (object.contains(reinterpret_cast<std::uintptr_t>(entry)) || object.contains(reinterpret_cast<std::uintptr_t>(entry->address)))
            return true;
    }
    return false;
}

/// All loaded code belongs to the program, whether it is linked, preloaded or opened with dlopen, except the host's libraries and what
/// only they use.
inline std::uint64_t hash_program() {
    const std::vector<loaded_object> objects = loaded_object::all();
    std::vector<const loaded_object*> of_host, own{&objects.front()};
    for (const loaded_object& each : std::span(objects).subspan(1)) {
        if (is_host_library(each) || is_host_plugin(each)) of_host.push_back(&each);
    }
    add_linked_objects(of_host, objects, [](const loaded_object&) { return false; });
    for (const loaded_object& each : std::span(objects).subspan(1)) {
        if (std::ranges::find(of_host, &each) == of_host.end() || has_remote_function(each)) own.push_back(&each);
    }
    add_linked_objects(own, objects, is_host_library);

    std::uint64_t hash = fnv1a(build_id());
    for (const loaded_object* const library : std::span(own).subspan(1)) hash += mix64(library->identity());
    return hash;
}

inline std::uint64_t program_hash() {
    static const std::uint64_t hash = hash_program();
    return hash;
}

struct build_claims {
    std::mutex mutex;
    std::size_t count = 0;
    std::atomic<std::uint64_t> hash{0};
};
inline constinit build_claims all_build_claims;

COVEY_INLINE build_claim::build_claim(std::string_view tag) {
    function_table::instance().freeze();
    const std::uint64_t hash = tag.empty() ? program_hash() : fnv1a(tag);
    const std::lock_guard lock(all_build_claims.mutex);
    if (all_build_claims.count != 0 && hash != current())
        throw error(errc::bad_argument, "another peer of this process has a different build_tag; give all of them the same");
    all_build_claims.hash.store(hash, std::memory_order_relaxed);
    ++all_build_claims.count;
}

COVEY_INLINE build_claim::~build_claim() {
    const std::lock_guard lock(all_build_claims.mutex);
    --all_build_claims.count;
}

COVEY_INLINE std::uint64_t build_claim::current() noexcept { return all_build_claims.hash.load(std::memory_order_relaxed); }

}  // namespace covey::detail
