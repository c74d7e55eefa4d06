// Version, build mode and compiler facts. Every other header may include this one.
#pragma once

#include <covey/core/detail/link_guard.hpp>

/// The version of these headers, as numbers and as text. @{
#define COVEY_VERSION_MAJOR 0
#define COVEY_VERSION_MINOR 7
#define COVEY_VERSION_PATCH 0
#define COVEY_VERSION "0.7.0"
/// @}

/// @cond
// Non-template code lives in impl/*.ipp. With COVEY_COMPILED it is compiled once, by the CMake target covey::covey or by
// <covey/src.hpp>. Otherwise it is inline and included by its header.
#if defined(COVEY_COMPILED)
#define COVEY_INLINE
#else
#define COVEY_INLINE inline
#endif

#if defined(__SANITIZE_THREAD__) || defined(__SANITIZE_ADDRESS__)
#define COVEY_SANITIZED 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer) || __has_feature(address_sanitizer)
#define COVEY_SANITIZED 1
#endif
#endif
#ifndef COVEY_SANITIZED
#define COVEY_SANITIZED 0
#endif

#if defined(__SANITIZE_THREAD__)
#define COVEY_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define COVEY_TSAN 1
#endif
#endif
#ifndef COVEY_TSAN
#define COVEY_TSAN 0
#endif

// A true 1 where `await_suspend` returning a handle is always compiled to a jump: by Clang, but for sanitizers. GCC does so when
// it optimises sibling calls, at -O2 by default, and defines nothing by which to tell (GCC 94794, 100897).
#if defined(__clang__) && !COVEY_SANITIZED
#define COVEY_ALWAYS_JUMPS 1
#else
#define COVEY_ALWAYS_JUMPS 0
#endif

// Thread-locals must not be cached across a suspension point (llvm 47179, 63022), so their accessors are never inlined.
#define COVEY_NOINLINE [[gnu::noinline]]
/// @endcond

#if !defined(__cpp_impl_coroutine) && !defined(__clang__)
#error "covey needs coroutines: compile with -std=c++20 or later"
#endif

// nvcc needs an older host compiler. GCC 12 will not do, because it destroys temporaries in a co_await expression twice.
#if defined(__CUDACC__) && !defined(__clang__) && __GNUC__ < 13
#error "covey needs GCC 13 or Clang 19, or later, as the host compiler of nvcc: add -ccbin"
#elif !defined(__CUDACC__) && (defined(__clang__) ? __clang_major__ < 22 : __GNUC__ < 16)
#error "covey needs GCC 16 or Clang 22, or later"
#endif
