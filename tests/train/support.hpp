// What the tests of training share.
#pragma once

#include <covey/storage.hpp>
#include <covey/train.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <string>
#include <utility>

namespace covey_test_train {

namespace train = covey::train;
namespace storage = covey::storage;
using covey::fn;
using covey::task;
using covey_test::temporary_directory;
using covey_test_call::group;

/// Options for exactly this many ranks, without output.
inline train::run_options on_ranks(std::size_t ranks, std::string_view checkpoints = {}) {
    return {.team = {.least = ranks, .most = ranks}, .checkpoints = checkpoints, .metrics = {.terminal = false}};
}

/// Returns the message of the exception that the task throws.
template <class T>
std::string failure_of(covey::peer& self, task<T> work) {
    try {
        self.run(std::move(work));
    } catch (const std::exception& e) {
        return e.what();
    }
    return "no failure";
}

}  // namespace covey_test_train
