// The Asio context of a pool. pool.hpp only declares this class, because programs that use Boost often make `asio` an alias.
#pragma once

#include <asio/io_context.hpp>

namespace covey::detail {

class pool_context : public asio::io_context {
public:
    using io_context::io_context;
};

}  // namespace covey::detail
