// What a request sends, as --dry-run lists it.
#pragma once

#include <peerd/bundles/bundle.hpp>

namespace peerd {

struct sent_item {
    std::string kind;  ///< see docs/reference/outcomes.md
    std::string name;
    std::uint64_t bytes = 0;
};
using sent_items = std::vector<sent_item>;

/// Lists a bundle that was collected on this machine, from its manifest. Blocks.
sent_items list_contents(const bundle& what);

}  // namespace peerd
