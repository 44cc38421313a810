//! The rules of the shop: who orders what and when, and the records that follow (pure). Prices are in won.

use std::f64::consts::TAU;

use client::partition_for_key;

/// The topic with a record for each order. Its key is the customer.
pub const ORDERS: &str = "orders";
/// The topic with a record for each attempt to pay. Its key is the customer.
pub const PAYMENTS: &str = "payments";
/// The topic with a record for each change of the stock. Its key is the product's `sku`.
pub const STOCK: &str = "stock";
/// The key of the product whose stock changes most often.
pub const BEST_SELLER: &str = "sku-101";
/// The topics of the shop's events.
pub const TOPICS: [&str; 3] = [ORDERS, PAYMENTS, STOCK];
/// The number of partitions of each topic.
pub const PARTITIONS: i32 = 3;

/// The part of a payment that makes it invalid. Only the payment of one order has it.
pub const MISSING_AMOUNT: &str = r#""amount":null"#;
/// This order arrives about 20 minutes after the opening, in partition 1.
const ORDER_WITHOUT_AMOUNT: i64 = 103_600;

const CUSTOMERS: usize = 5_000;
const ORDERS_PER_SECOND: f64 = 3.0;
/// Waves of demand: their periods in milliseconds, and their heights in orders a second.
const WAVES: [(f64, f64); 2] = [(47_000.0, 0.5), (660_000.0, 0.6)];
const DECLINED_PERCENT: usize = 4;
/// A product with fewer items gets a delivery.
const STOCK_MIN: i64 = 20;
const DELIVERY_ITEMS: i64 = 200;

/// The name, the category and the price of each product. Earlier entries are more popular, in all of these lists.
const PRODUCTS: [(&str, &str, i64); 12] = [
    ("green tea", "food", 12_000),
    ("notebook", "office", 4_500),
    ("coffee beans", "food", 18_000),
    ("mug", "kitchen", 9_900),
    ("socks", "clothing", 6_000),
    ("umbrella", "clothing", 15_000),
    ("desk lamp", "office", 39_000),
    ("teapot", "kitchen", 32_000),
    ("backpack", "clothing", 59_000),
    ("keyboard", "electronics", 89_000),
    ("headphones", "electronics", 129_000),
    ("rice cooker", "kitchen", 189_000),
];
const CITIES: [&str; 8] = ["Seoul", "Busan", "Incheon", "Daegu", "Daejeon", "Gwangju", "Ulsan", "Jeju"];
const METHODS: [&str; 3] = ["card", "wallet", "transfer"];
const QUANTITIES: [i64; 6] = [1, 1, 2, 3, 4, 5];

/// A record of the shop.
#[derive(Debug, PartialEq, Eq)]
pub struct Event {
    /// One of [`TOPICS`].
    pub topic: &'static str,
    /// The customer or the product.
    pub key: String,
    /// An object of JSON.
    pub value: String,
    /// The time, in milliseconds since 1970.
    pub at_ms: i64,
}

/// The state of the shop. The same start gives the same events.
pub struct Shop {
    dice: u64,
    next_order_id: i64,
    next_order_ms: i64,
    in_stock: [i64; PRODUCTS.len()],
}

impl Shop {
    /// Returns a shop with empty shelves, whose first order arrives at this time.
    pub fn opening_at(start_ms: i64) -> Shop {
        Shop { dice: 1, next_order_id: 100_001, next_order_ms: start_ms, in_stock: [0; PRODUCTS.len()] }
    }

    /// Returns the events of the next order, if it is due.
    pub fn next(&mut self, now_ms: i64) -> Option<Vec<Event>> {
        let order_id = self.next_order_id;
        let at_ms = self.next_order_ms;
        if at_ms > now_ms {
            return None;
        }

        self.next_order_id += 1;
        self.next_order_ms += (1e3 / orders_per_second(at_ms)) as i64;
        Some(self.order(order_id, at_ms))
    }

    /// Continues at the current time after a jump of the clock, as when a laptop wakes up.
    pub fn follow_clock(&mut self, now_ms: i64) {
        if self.next_order_ms.abs_diff(now_ms) > 60_000 {
            self.next_order_ms = now_ms;
        }
    }

    // No text here needs an escape. `json!` would sort the fields, and is slow in a build that is not optimized.
    fn order(&mut self, id: i64, at_ms: i64) -> Vec<Event> {
        let (customer, city) = self.customer(id);
        let index = self.popular(PRODUCTS.len());
        let sku = sku(index);
        let (product, category, price) = PRODUCTS[index];
        let quantity = QUANTITIES[self.popular(QUANTITIES.len())];
        let method = METHODS[self.popular(METHODS.len())];
        let total = quantity * price;
        let is_paid = self.below(100) >= DECLINED_PERCENT;
        let status = if is_paid { "paid" } else { "declined" };

        let order = format!(
            r#"{{"order_id":{id},"customer":"{customer}","city":"{city}","sku":"{sku}","product":"{product}","category":"{category}","quantity":{quantity},"unit_price":{price},"total":{total}}}"#
        );
        let amount =
            if id == ORDER_WITHOUT_AMOUNT { MISSING_AMOUNT.to_owned() } else { format!(r#""amount":{total}"#) };
        let payment = format!(
            r#"{{"payment_id":"p-{id}","order_id":{id},"customer":"{customer}","method":"{method}",{amount},"status":"{status}"}}"#
        );

        let of_customer = |topic, value| Event { topic, key: customer.clone(), value, at_ms };
        let mut events = vec![of_customer(ORDERS, order), of_customer(PAYMENTS, payment)];
        if self.in_stock[index] < STOCK_MIN {
            events.push(self.change_stock(index, DELIVERY_ITEMS, None, at_ms));
        }
        if is_paid {
            events.push(self.change_stock(index, -quantity, Some(id), at_ms));
        }
        events
    }

    fn change_stock(&mut self, index: usize, change: i64, order_id: Option<i64>, at_ms: i64) -> Event {
        self.in_stock[index] += change;
        let sku = sku(index);
        let product = PRODUCTS[index].0;
        let in_stock = self.in_stock[index];
        let (reason, order_id) = order_id.map_or(("delivery", "null".to_owned()), |id| ("sale", id.to_string()));
        let value = format!(
            r#"{{"sku":"{sku}","product":"{product}","change":{change},"in_stock":{in_stock},"reason":"{reason}","order_id":{order_id}}}"#
        );
        Event { topic: STOCK, key: sku, value, at_ms }
    }

    /// Returns a customer and their city. The partitions take turns: with so few orders, chance would dominate the
    /// console's rates.
    fn customer(&mut self, order_id: i64) -> (String, &'static str) {
        loop {
            let number = self.below(CUSTOMERS);
            let customer = format!("c-{number:04}");
            if i64::from(partition_for_key(customer.as_bytes(), PARTITIONS)) == order_id % i64::from(PARTITIONS) {
                return (customer, CITIES[(number % CITIES.len()).min(number / CITIES.len() % CITIES.len())]);
            }
        }
    }

    /// Returns an index, and prefers the low ones.
    fn popular(&mut self, count: usize) -> usize {
        self.below(count).min(self.below(count))
    }

    /// Takes a step of Knuth's linear congruential generator.
    fn below(&mut self, count: usize) -> usize {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.dice >> 33) as usize % count
    }
}

/// Returns the `sku` of each product, and its description as an object of JSON.
pub fn products() -> impl Iterator<Item = (String, String)> {
    PRODUCTS.iter().enumerate().map(|(index, (name, category, price))| {
        let sku = sku(index);
        let value = format!(r#"{{"sku":"{sku}","name":"{name}","category":"{category}","price":{price}}}"#);
        (sku, value)
    })
}

fn sku(index: usize) -> String {
    format!("sku-{}", 101 + index)
}

fn orders_per_second(at_ms: i64) -> f64 {
    let wave = |(period_ms, height): (f64, f64)| height * (TAU * at_ms as f64 / period_ms).sin();
    ORDERS_PER_SECOND + WAVES.into_iter().map(wave).sum::<f64>()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::Value;

    use super::*;

    const TEN_MINUTES_MS: i64 = 600_000;

    fn records(topic: &str) -> Vec<(Event, Value)> {
        let mut shop = Shop::opening_at(0);
        let events = std::iter::from_fn(|| shop.next(TEN_MINUTES_MS)).flatten().filter(|event| event.topic == topic);
        events
            .map(|event| (serde_json::from_str(&event.value).unwrap(), event))
            .map(|(value, event)| (event, value))
            .collect()
    }

    #[test]
    fn each_order_has_a_payment_and_only_a_paid_order_leaves_the_stock() {
        let orders = records(ORDERS);
        let payments = records(PAYMENTS);
        let stock = records(STOCK);
        let mut sales = stock.iter().map(|(_, change)| change).filter(|change| change["reason"] == "sale");
        assert_eq!(orders.len(), payments.len());
        for ((event, order), (_, payment)) in orders.iter().zip(&payments) {
            assert_eq!((&order["order_id"], &order["total"]), (&payment["order_id"], &payment["amount"]));
            assert_eq!(order["customer"], event.key);
            if payment["status"] == "paid" {
                let sale = sales.next().unwrap();
                assert_eq!((&sale["order_id"], &sale["sku"]), (&order["order_id"], &order["sku"]));
                assert_eq!(sale["change"], -order["quantity"].as_i64().unwrap());
            }
        }
        assert!(sales.next().is_none() && payments.iter().any(|(_, payment)| payment["status"] == "declined"));
    }

    #[test]
    fn the_stock_is_the_sum_of_its_changes_and_never_negative() {
        let mut sums = BTreeMap::<String, i64>::new();
        for (event, change) in records(STOCK) {
            let sum = sums.entry(event.key).or_default();
            *sum += change["change"].as_i64().unwrap();
            assert!(*sum >= 0 && change["in_stock"] == *sum, "{change}");
        }
        assert_eq!(sums.len(), PRODUCTS.len());
    }

    #[test]
    fn each_partition_gets_an_order_at_least_every_two_seconds() {
        let mut last_ms = [0; PARTITIONS as usize];
        for (event, _) in records(ORDERS) {
            let last_ms = &mut last_ms[partition_for_key(event.key.as_bytes(), PARTITIONS) as usize];
            assert!((0..2_000).contains(&(event.at_ms - *last_ms)) && event.at_ms <= TEN_MINUTES_MS);
            *last_ms = event.at_ms;
        }
    }

    #[test]
    fn one_payment_lacks_its_amount_after_about_twenty_minutes() {
        let mut shop = Shop::opening_at(0);
        let events = std::iter::from_fn(|| shop.next(6 * TEN_MINUTES_MS)).flatten();
        let invalid = Vec::from_iter(events.filter(|event| event.value.contains(MISSING_AMOUNT)));
        assert_eq!(invalid.len(), 1);
        assert_eq!(partition_for_key(invalid[0].key.as_bytes(), PARTITIONS), 1);
        assert!(invalid[0].at_ms.abs_diff(2 * TEN_MINUTES_MS) < 60_000);
    }

    #[test]
    fn a_jump_of_the_clock_causes_neither_a_flood_nor_a_silence() {
        let mut shop = Shop::opening_at(0);
        for now_ms in [1_000 * TEN_MINUTES_MS, TEN_MINUTES_MS] {
            shop.follow_clock(now_ms);
            assert_eq!(std::iter::from_fn(|| shop.next(now_ms)).count(), 1);
        }
    }
}
