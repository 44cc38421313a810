-- Totals. An event changes the row of its item and its hour, however late it arrives.
create materialized view hours as
select warehouse || '/' || sku || '@' || (happened // 3600) as id, warehouse || '/' || sku as item, happened // 3600 as hour,
       count(*) as events, max(if(kind = 'counted', quantity, null)) as counted,
       sum(if(kind = 'received', quantity, 0)) as received, sum(if(kind = 'shipped', quantity, 0)) as shipped,
       sum(case when kind = 'reserved' then quantity when kind in ('released', 'shipped') then -quantity else 0 end) as reserved,
       sum(0) as returned -- the only line that rule 2 changes
from inventory group by all;

-- A query on the totals. An item's newest count replaces the movements of the hours before it.
create materialized view answers as
select 'available ' || item as name,
       coalesce(arg_max(counted, hour), 0) + sum(if(hour < counted_in, 0, received - shipped + returned) - reserved) as quantity
from (select *, max(if(counted is null, null, hour)) over (partition by item) as counted_in from hours) group by item
union all
select 'shipped ' || strftime(epoch_ms(hour * 3600000), '%Y-%m-%dT%H:%M'), sum(shipped - returned) from hours group by hour
union all
select 'events read', coalesce(sum(events), 0) from hours;
